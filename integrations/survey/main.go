// Command survey runs the claims of package conformance/library on Watermill, gocloud and
// Onceline, and generates docs/evidence/libraries.md.
//
//	go run .                  compare the results with the page
//	go run . -write           write the page
//	go run . -only 'nats/*'   print some results, and leave the page alone
package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"io"
	"log"
	"os"
	"path"
	"strings"

	"golang.org/x/sync/errgroup"

	"github.com/onceline/onceline/conformance/library"
)

const pagePath = "../../docs/evidence/libraries.md"

func main() {
	write := flag.Bool("write", false, "write the page")
	only := flag.String("only", "", "run only the subjects that match this glob, and print the evidence of losses and untested claims")
	claims := flag.String("claims", "", "with -only, run only these claims, separated by commas")
	parallel := flag.Int("parallel", 4, "subjects to run at the same time")
	flag.Parse()
	log.SetOutput(io.Discard) // the libraries log the faults
	if err := run(*write, *only, strings.FieldsFunc(*claims, func(r rune) bool { return r == ',' }), max(*parallel, 1)); err != nil {
		fmt.Fprintln(os.Stderr, "survey:", err)
		os.Exit(1)
	}
}

func run(write bool, only string, claims []string, parallel int) error {
	if only == "" && len(claims) > 0 || only != "" && write {
		return errors.New("-claims needs -only, and -write can't be combined with -only")
	}
	results := make([]library.Results, len(subjects))
	var group errgroup.Group
	group.SetLimit(parallel)
	matched := false
	for i, s := range subjects {
		if ok, _ := path.Match(only, s.name()); only != "" && !ok {
			continue
		}
		matched = true
		group.Go(func() (err error) {
			results[i], err = library.Run(context.Background(), library.Library{Broker: s.broker, Parameters: s.parameters, Open: s.open}, claims...)
			fmt.Printf("%s\n%s%s\n", s.name(), results[i], evidence(results[i], only != ""))
			return err
		})
	}
	if !matched {
		return fmt.Errorf("no subject matches %q; they have names such as %s", only, subjects[1].name())
	}
	if err := group.Wait(); err != nil || only != "" {
		return err
	}
	page, err := render(results)
	if write {
		return errors.Join(err, os.WriteFile(pagePath, []byte(page), 0o644))
	}
	committed, readErr := os.ReadFile(pagePath)
	return errors.Join(err, readErr, compare(string(committed), page))
}

// evidence formats the event history of each claim in which a message was lost,
// or that could not be tested. It returns "" if wanted is false.
func evidence(results library.Results, wanted bool) string {
	var b strings.Builder
	for _, r := range results {
		if !wanted || r.Verdict != library.MayLose && r.Verdict != library.Untested {
			continue
		}
		fmt.Fprintf(&b, "  %s %q\n", r.Claim, r.Evidence.Notes)
		for _, e := range r.Evidence.History {
			fmt.Fprintf(&b, "  %8.3f %-8s %-12s %s\n", e.At, e.Kind, e.ID, e.Note)
		}
	}
	return b.String()
}
