//go:build unix

package chaos

import (
	"os/exec"
	"syscall"
)

const sigStop, sigContinue = syscall.SIGSTOP, syscall.SIGCONT

// ownGroup makes cmd start a new process group, whose ID is its process ID.
func ownGroup(cmd *exec.Cmd) error {
	cmd.SysProcAttr = &syscall.SysProcAttr{Setpgid: true}
	return nil
}

func signalGroup(id int, s syscall.Signal) {
	_ = syscall.Kill(-id, s) // fails if the group is already empty
}
