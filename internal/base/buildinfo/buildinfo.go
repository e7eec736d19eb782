// Package buildinfo finds Vigil's own version, also in a program that has Vigil as a dependency.
package buildinfo

import (
	"reflect"
	"runtime/debug"
	"strings"
	"sync"
)

// unversioned is what Go reports for a module without a known version.
const unversioned = "(devel)"

// marker has the import path of this package, which a fork may have changed.
type marker struct{}

// Version returns the version of the module that contains this package, such as "v0.1.0", or "(devel)".
var Version = sync.OnceValue(func() string {
	info, ok := debug.ReadBuildInfo()
	if !ok {
		return unversioned
	}
	return versionIn(info, strings.TrimSuffix(reflect.TypeFor[marker]().PkgPath(), "/internal/base/buildinfo"))
})

// versionIn returns the version of a module that program contains, as its main module or as a dependency.
func versionIn(program *debug.BuildInfo, module string) string {
	for _, m := range append(program.Deps, &program.Main) {
		if m.Path != module {
			continue
		}
		if m.Replace != nil {
			m = m.Replace
		}
		if m.Version != "" {
			return m.Version
		}
	}
	return unversioned
}
