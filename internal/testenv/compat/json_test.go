//go:build slow

package compat

import (
	"encoding/json"
	"fmt"
	"go/ast"
	"go/types"
	"os"
	"reflect"
	"slices"
	"strings"
	"testing"
)

// objects are the types that are written or read as JSON: the command or route that users know, and the
// package and name of the type. A type within a function has the function's name before it.
var objects = []struct{ use, pkg, name string }{
	{"vigil --json", "cmd/vigil/internal/output", "Record"},
	{"vigil --json, errors", "internal/cli", "Failure"},
	{"vigil doctor --json", "internal/doctor", "Report"},
	{"vigil sub --dump", "cmd/vigil/internal/messagecmd", "dumped"},
	{"vigil stream --json, stream", "cmd/vigil/internal/streamcmd", "streamRecord"},
	{"vigil stream --json, consumer", "cmd/vigil/internal/streamcmd", "consumerRecord"},
	{"vigil stream --json, removed", "cmd/vigil/internal/streamcmd", "removedRecord"},
	{"vigil check --format json", "cmd/vigil/internal/messagecmd", "resultJSON.v"},
	{"vigil broker --ports_file_dir", "cmd/vigil/internal/brokercmd", "write.ports"},
	{"vigil --context", "cmd/vigil/internal/connect", "Settings"},

	{"vigil-lab --json", "cmd/vigil-lab/internal/experiments", "Result"},
	{"vigil-lab false-alarms --json", "cmd/vigil-lab/internal/experiments", "AlarmResult"},
	{"vigil-lab incident --json", "cmd/vigil-lab/internal/experiments", "Result"},
	{"vigil-lab idle --json", "cmd/vigil-lab/internal/experiments", "Cost"},
	{"vigil-lab queue --json", "cmd/vigil-lab/internal/experiments", "Loss"},
	{"vigil-lab restart --json", "cmd/vigil-lab/internal/experiments", "RestartResult"},
	{"vigil-lab reboot --json", "cmd/vigil-lab/internal/experiments", "RebootResult"},
	{"vigil-lab app --json", "cmd/vigil-lab/internal/app", "Result"},
	{"vigil-lab matrix --json", "cmd/vigil-lab/internal/matrix", "Cell"},
	{"vigil-lab bench --json", "cmd/vigil-lab/internal/bench", "jsonResult"},
	{"vigil-lab bench --json", "cmd/vigil-lab/internal/bench", "Ratio"},
	{"vigil-lab detectors --json", "cmd/vigil-lab/internal/detectorsim", "jsonResult"},
	{"vigil-lab growth --json", "cmd/vigil-lab/internal/growth", "Cost"},
	{"vigil-lab delays --json", "cmd/vigil-lab/internal/growth", "Delay"},
	{"vigil-lab lesson --json", "cmd/vigil-lab/internal/lesson", "Outcome"},
	{"vigil-lab lesson keepalive --json", "cmd/vigil-lab/internal/lesson", "KeepAliveCase"},
	{"vigil-lab lesson udp --json", "cmd/vigil-lab/internal/lesson", "DatagramCase"},
	{"vigil-lab lesson probes --json", "cmd/vigil-lab/internal/lesson", "LossyLink"},
	{"vigil-lab lesson probes --json", "cmd/vigil-lab/internal/lesson", "Cost"},

	{"health.Handler: GET /readyz, /livez", "health", "response"},
	{"GET /varz", "broker/internal/monitor", "Varz"},
	{"GET /connz", "broker/internal/monitor", "Connz"},
	{"GET /subsz", "broker/internal/monitor", "Subsz"},
	{"GET /subscriptionsz", "broker/internal/monitor", "Subsz"},
	{"GET /accountz", "broker/internal/monitor", "accountz"},
	{"GET /accstatz", "broker/internal/monitor", "accstatz"},
	{"GET /routez", "broker/internal/monitor", "routez"},
	{"GET /gatewayz", "broker/internal/monitor", "gatewayz"},
	{"GET /leafz", "broker/internal/monitor", "leafz"},
	{"GET /jsz", "broker/internal/monitor", "jszAnswer"},
	{"GET /status.json", "internal/doctor", "Overview"},
	{"GET /healthz", "broker/internal/monitor", "health"},
	{"$SYS.REQ.SERVER.PING", "broker/internal/monitor", "statsz"},
	{"$SYS.REQ.USER.INFO", "broker/internal/monitor", "UserInfo"},
}

// Scripts and monitoring rely on the routes and on the JSON keys.
func TestBaselineOfJSON(t *testing.T) {
	s := project(t)
	var lines []string
	for _, o := range objects {
		p, err := s.check(module + o.pkg)
		if err != nil {
			t.Fatal(err)
		}
		typ := p.lookup(o.name)
		if typ == nil {
			t.Fatalf("%s: package %s has no %s: update its place in objects", o.use, o.pkg, o.name)
		}
		lines = append(lines, keys(o.use, "", typ)...)
	}
	text, err := os.ReadFile(root + "/cmd/vigil/internal/control/openapi.json")
	if err != nil {
		t.Fatal(err)
	}
	control, err := operations(text)
	if err != nil {
		t.Fatal(err)
	}
	Check(t, "json.txt", append(lines, control...))
}

// lookup returns a type of a package, or of a function in it; nil if it does not exist.
func (p *sourcePackage) lookup(name string) types.Type {
	function, local, within := strings.Cut(name, ".")
	if !within {
		if obj := p.Scope().Lookup(name); obj != nil {
			return obj.Type()
		}
		return nil
	}
	for _, file := range p.files {
		for _, decl := range file.Decls {
			if f, ok := decl.(*ast.FuncDecl); ok && f.Name.Name == function {
				if obj := p.info.Scopes[f.Type].Lookup(local); obj != nil {
					return obj.Type()
				}
			}
		}
	}
	return nil
}

// keys lists the JSON keys of a type and of the types in its fields, each with the kind of its value.
func keys(use, path string, t types.Type) []string {
	if hasMarshaler(t) {
		return nil
	}
	switch t := t.Underlying().(type) {
	case *types.Pointer:
		return keys(use, path, t.Elem())
	case *types.Slice:
		return keys(use, path+"[]", t.Elem())
	case *types.Array:
		return keys(use, path+"[]", t.Elem())
	case *types.Map:
		return keys(use, path+".*", t.Elem())
	case *types.Struct:
		var lines []string
		for k := range t.NumFields() {
			f := t.Field(k)
			name, _, _ := strings.Cut(reflect.StructTag(t.Tag(k)).Get("json"), ",")
			switch {
			case name == "-":
			case f.Embedded() && name == "":
				lines = append(lines, keys(use, path, f.Type())...)
			case f.Exported():
				if name == "" {
					name = f.Name()
				}
				below := strings.TrimPrefix(path+"."+name, ".")
				lines = append(lines, fmt.Sprintf("%s: %s %s", use, below, kind(f.Type())))
				lines = append(lines, keys(use, below, f.Type())...)
			}
		}
		return lines
	}
	return nil
}

// hasMarshaler reports whether a type has its own JSON encoding. All such types here are encoded as
// strings.
func hasMarshaler(t types.Type) bool {
	methods := types.NewMethodSet(t)
	return methods.Lookup(nil, "MarshalJSON") != nil || methods.Lookup(nil, "MarshalText") != nil
}

// kind returns the JSON type that encoding/json writes for t. The value may also be null.
func kind(t types.Type) string {
	if hasMarshaler(t) {
		return "string"
	}
	switch t := t.Underlying().(type) {
	case *types.Pointer:
		return kind(t.Elem())
	case *types.Slice:
		if types.Identical(t.Elem(), types.Typ[types.Byte]) {
			return "string"
		}
		return "array"
	case *types.Array:
		return "array"
	case *types.Basic:
		switch {
		case t.Info()&types.IsNumeric != 0:
			return "number"
		case t.Info()&types.IsBoolean != 0:
			return "boolean"
		}
		return "string"
	}
	return "object"
}

// operations lists the HTTP interface of vigil test-broker from its OpenAPI file: routes, parameters,
// and the keys of the responses, which come from the examples.
func operations(openapi []byte) ([]string, error) {
	type schema struct {
		Type       string
		Properties map[string]struct{ Type string }
	}
	type content map[string]struct {
		Schema  schema
		Example map[string]any
	}
	var doc struct {
		Paths map[string]map[string]struct {
			Parameters []struct {
				Name   string
				Schema schema
			}
			RequestBody struct{ Content content }
			Responses   map[string]struct{ Content content }
		}
		Components struct{ Schemas map[string]schema }
	}
	if err := json.Unmarshal(openapi, &doc); err != nil {
		return nil, err
	}
	var lines []string
	for path, methods := range doc.Paths {
		for method, op := range methods {
			use := strings.ToUpper(method) + " " + path
			lines = append(lines, use)
			for _, p := range op.Parameters {
				lines = append(lines, fmt.Sprintf("%s takes %s %s", use, p.Name, p.Schema.Type))
			}
			for name, p := range op.RequestBody.Content["application/json"].Schema.Properties {
				lines = append(lines, fmt.Sprintf("%s takes %s %s", use, name, p.Type))
			}
			for name, example := range op.Responses["200"].Content["application/json"].Example {
				lines = append(lines, fmt.Sprintf("%s: %s %s", use, name, kindOf(example)))
			}
		}
	}
	for name, p := range doc.Components.Schemas["Failure"].Properties {
		lines = append(lines, fmt.Sprintf("vigil test-broker, an error: %s %s", name, p.Type))
	}
	slices.Sort(lines)
	return lines, nil
}

// kindOf returns the kind of a decoded JSON value.
func kindOf(value any) string {
	switch value.(type) {
	case string:
		return "string"
	case float64:
		return "number"
	case bool:
		return "boolean"
	case []any:
		return "array"
	}
	return "object"
}
