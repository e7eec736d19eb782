// Command layout fails if the cycles of files or the structs in Vigil's packages differ from the table in limits.txt.
//
//	go run -C tools ./layout                  check
//	go run -C tools ./layout -update          lower numbers, add and remove rows, and then check
//	go run -C tools ./layout -cycle broker    list the names that connect the files of a package's largest cycle
//
// A package with at least 1,500 lines must have a row. A smaller one is checked if it has a row. Only the files for
// linux/amd64 count, without tests. The lines of generated files do not count.
//
// A file needs another file of its package if it uses a name that is declared there, including fields and methods. The
// column "cycle" is the size of the largest group of files in which each file needs all others, directly or not.
//
// The column "fields" is the size of the largest struct that is declared at the top level. An embedded struct of the same
// package counts as its fields, unless it is a pointer. Structs with JSON tags or with only exported fields are ignored:
// they are messages or options, and not state.
//
// If a row had a lower number in an earlier commit, it must have a reason, and another one than in that commit. A shallow
// clone is compared only with the commits that it has.
package main

import (
	"errors"
	"flag"
	"fmt"
	"io"
	"log"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
)

// tablePath is relative to the module that is checked.
const tablePath = "tools/layout/limits.txt"

func main() {
	log.SetFlags(0)
	update := flag.Bool("update", false, "lower the table's numbers, and add and remove rows")
	cycleOf := flag.String("cycle", "", "list the names that connect the largest cycle of this `package`, such as broker")
	flag.Parse()
	var err error
	switch {
	case flag.NArg() > 0:
		err = fmt.Errorf("unexpected argument %q", flag.Arg(0))
	case *cycleOf != "":
		err = printCycle(os.Stdout, "..", *cycleOf)
	default:
		err = run("..", *update)
	}
	if err != nil {
		log.Fatal(err)
	}
}

// run checks the module in the directory root. If update is set, it first rewrites the table.
func run(root string, update bool) error {
	file := filepath.Join(root, tablePath)
	limits, err := readTable(file)
	if err != nil {
		return err
	}
	measured, err := measure(root, "./...")
	if err != nil {
		return err
	}
	if update {
		limits = limits.updated(measured)
		if err := os.WriteFile(file, limits.format(), 0o644); err != nil {
			return err
		}
	}
	earlier, err := committedRows(file)
	if err != nil {
		return err
	}
	problems := append(limits.checkNumbers(measured), limits.checkReasons(earlier)...)
	if len(problems) == 0 {
		return nil
	}
	slices.Sort(problems)
	problems = append(slices.Compact(problems), "The table is "+tablePath+`. See "Layout" in CONTRIBUTING.md.`)
	return errors.New(strings.Join(problems, "\n"))
}

// printCycle prints a line for each file of a package's largest cycle, and each other file of the cycle that it uses.
func printCycle(out io.Writer, root, dir string) error {
	measured, err := measure(root, "./"+dir)
	if err != nil {
		return err
	}
	for _, m := range measured {
		for _, from := range m.cycle {
			for _, to := range m.cycle {
				if names := m.uses[from][to]; from != to && len(names) > 0 {
					fmt.Fprintf(out, "%s -> %s: %s\n", from, to, strings.Join(slices.Sorted(maps.Keys(names)), " "))
				}
			}
		}
	}
	return nil
}
