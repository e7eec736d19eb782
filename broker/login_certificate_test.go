package broker

import (
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/asn1"
	"strings"
	"testing"
)

// The text of a certificate's subject can be written in several ways.
func TestParseSubject(t *testing.T) {
	for _, c := range []struct {
		text, want string
	}{
		{"CN=alice,O=Example", "CN=alice,O=Example"},
		{" cn = alice , o=Example Inc ", "CN=alice,O=Example Inc"},
		{`CN=a\,b\=c,O=\45\ `, "CN=a,b=c,O=E "},
		{"O=users+DC=DEV,CN=x", "DC=DEV+O=users,CN=x"},
		{"CN=", "CN="},
		{"alice", ""}, {"", ""}, {"=x", ""}, {"CN=x,", ""}, {`CN=x\`, ""}, {`CN=x\g0`, ""}, {"a,CN=x", ""},
	} {
		got := strings.ReplaceAll(strings.Join(parseSubject(c.text), ","), "\x00", "+")
		if got != c.want {
			t.Errorf("%q: got %q, want %q", c.text, got, c.want)
		}
	}
}

// A subject that is parsed, formatted and parsed again stays the same.
func FuzzParseSubject(f *testing.F) {
	f.Add("CN=alice,O=Example")
	f.Add(`CN=a\,b\=c+OU=x y ,O=\45\ `)
	f.Add("CN=\x00")
	f.Add("0=\x00=0")
	escape := strings.NewReplacer(`\`, `\\`, ",", `\,`, "+", `\+`, " ", `\ `, "=", `\=`)
	f.Fuzz(func(t *testing.T, text string) {
		name := parseSubject(text)
		var again []string
		for _, relative := range name {
			var attributes []string
			for a := range strings.SplitSeq(relative, "\x00") {
				kind, value, _ := strings.Cut(a, "=")
				attributes = append(attributes, kind+"="+escape.Replace(value))
			}
			again = append(again, strings.Join(attributes, "+"))
		}
		if got := parseSubject(strings.Join(again, ",")); len(name) > 0 && !name.sameParts(got) {
			t.Errorf("%q is parsed as %q, and after formatting as %q", text, name, got)
		}
	})
}

func TestZeroByteAddsNoAttribute(t *testing.T) {
	raw, err := asn1.Marshal(pkix.Name{CommonName: "a\x00OU=b"}.ToRDNSequence())
	if err != nil {
		t.Fatal(err)
	}
	if subject := certSubject(&x509.Certificate{RawSubject: raw}); subject.sameParts(parseSubject("CN=a+OU=b")) {
		t.Errorf("the common name is read as %q", subject)
	}
}
