package conf

import (
	"fmt"
	"strings"
	"testing"
)

// nats-server replaces functions in these rules. Other tokens with braces are plain text there, too.
func TestFunctionsInRulesAreRefused(t *testing.T) {
	for _, rule := range []string{
		"leafnodes {remotes [{url: 'leaf://h', deny_exports: [a, %q]}]}",
		"leafnodes {remotes [{url: 'leaf://h', deny_imports: %q}]}",
		"mappings {%q: b}",
		"accounts {A {exports [{stream: '>'}, {stream: %q, accounts: [B]}]}, B {}}",
		"accounts {A {exports [{service: %q}]}}",
		"accounts {A {exports [{stream: '>'}]}, B {imports [{stream: {account: A, subject: %q}, to: b}]}}",
		"accounts {A {exports [{service: '>'}]}, B {imports [{service: {account: A, subject: %q}, to: b}]}}",
	} {
		for _, function := range []string{"{{account-hash()}}", "{{ Account-Hash-Import( ) }}", "{{account-hash-leaf-remote()}}"} {
			text := fmt.Sprintf(rule, "a."+function)
			_, err := Read(write(t, "test.conf", text))
			if err == nil || !strings.Contains(err.Error(), fmt.Sprintf("not supported: the function %q", function)) {
				t.Errorf("%s: %v", text, err)
			}
		}
		if _, err := Read(write(t, "test.conf", fmt.Sprintf(rule, "a.{{text}}"))); err != nil {
			t.Error(err)
		}
	}
}
