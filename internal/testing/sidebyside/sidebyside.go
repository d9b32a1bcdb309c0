// Package sidebyside raises the parallelism of tests that spend most of their time waiting.
package sidebyside

import (
	"flag"
	"os"
	"strconv"
)

// Tests lets n parallel tests run at once, unless -parallel is given. Call it from TestMain.
//
// It also makes the tests' child processes exit at once, without the race detector's one-second
// wait.
func Tests(n int) {
	if os.Getenv("GORACE") == "" {
		if err := os.Setenv("GORACE", "atexit_sleep_ms=0"); err != nil {
			panic(err)
		}
	}
	flag.Parse()
	given := false
	flag.Visit(func(f *flag.Flag) { given = given || f.Name == "test.parallel" })
	if given {
		return
	}
	if err := flag.Set("test.parallel", strconv.Itoa(n)); err != nil {
		panic(err)
	}
}
