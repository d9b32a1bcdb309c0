package kafka

import (
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
)

// These files are in kfake's data directory.
const (
	sessionFile = "session_state.json" // written only at a clean stop; includes the groups' members
	groupsFile  = "groups.log"         // the groups' generations, epochs and offsets
)

// AmendSnapshot implements emulator.SnapshotAmender. It adds the members of classic and KIP-848
// groups, which survive a crash of Kafka (KAF-F-703) but not of kfake. Without them, the first
// member to rejoin would be assigned partitions that the other members are still reading.
func (b *backend) AmendSnapshot(snapshot, stopped string) error {
	if err := copyGroups(snapshot, stopped); err != nil {
		return fmt.Errorf("keep the members of consumer groups: %w", err)
	}
	return nil
}

func copyGroups(to, from string) error {
	session, err := os.ReadFile(filepath.Join(from, sessionFile))
	if errors.Is(err, fs.ErrNotExist) {
		return nil // no group has members
	} else if err != nil {
		return err
	}
	var state map[string]json.RawMessage
	if err := json.Unmarshal(session, &state); err != nil {
		return err
	}
	maps.DeleteFunc(state, func(key string, _ json.RawMessage) bool {
		return key != "shutdownAt" && key != "classicGroups" && key != "consumerGroups"
	})
	if state["classicGroups"] == nil && state["consumerGroups"] == nil {
		return nil
	}
	if session, err = json.Marshal(state); err != nil {
		return err
	}
	// A group's epoch must match its members, and may have changed since the snapshot.
	groups, err := os.ReadFile(filepath.Join(from, groupsFile))
	if err != nil {
		return err
	}
	return errors.Join(
		os.WriteFile(filepath.Join(to, groupsFile), groups, 0o600),
		os.WriteFile(filepath.Join(to, sessionFile), session, 0o600))
}
