package client

import (
	"reflect"
	"runtime/debug"
	"strings"
	"sync"
)

// version returns the client's version, for CONNECT. It is the version of the module that contains this package,
// without the leading v.
var version = sync.OnceValue(func() string {
	info, ok := debug.ReadBuildInfo()
	if !ok {
		return unversioned
	}
	return versionIn(info, strings.TrimSuffix(reflect.TypeFor[Config]().PkgPath(), "/internal/client"))
})

// unversioned is what Go reports for a module without a known version.
const unversioned = "(devel)"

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
			return strings.TrimPrefix(m.Version, "v")
		}
	}
	return unversioned
}
