// Command typecheck finds type errors in packages when they are built for other systems. It does not compile them, so it
// takes a tenth of the time. The systems come first, then the packages:
//
//	go run -C tools ./typecheck windows/amd64 linux/386 -- ./broker ./cmd/vigil
package main

import (
	"fmt"
	"log"
	"os"
	"slices"
	"strings"

	"vigil/tools/source"
)

func main() {
	log.SetFlags(0)
	end := slices.Index(os.Args, "--")
	if end < 2 { // there is no "--", or no system before it
		log.Fatal("want GOOS/GOARCH ... -- PACKAGE ...")
	}
	failed := false
	for _, system := range os.Args[1:end] {
		goos, goarch, _ := strings.Cut(system, "/")
		if _, err := source.Load("..", []string{"GOOS=" + goos, "GOARCH=" + goarch, "CGO_ENABLED=0"}, os.Args[end+1:]...); err != nil {
			failed = true
			fmt.Printf("%s: %v\n", system, err)
		}
	}
	if failed {
		os.Exit(1)
	}
}
