package broker

//vigil:pure

import (
	"cmp"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/asn1"
	"encoding/hex"
	"slices"
	"strings"
)

// distinguishedName is the subject of a certificate, such as "CN=alice,O=Example". Each element is
// one of its parts, which RFC 4514 calls relative distinguished names. Nearly always, a part is a
// single attribute, such as "CN=alice". Several attributes are sorted and joined with a zero byte.
//
// The parts are in the order of this text. The certificate itself has them in the reverse order.
type distinguishedName []string

// attributeSeparator must not be in a value. One attribute could otherwise pass for two.
const attributeSeparator = "\x00"

// attributeNames maps the object identifiers of attributes to their short names.
var attributeNames = map[string]string{
	"2.5.4.3": "CN", "2.5.4.5": "SERIALNUMBER", "2.5.4.6": "C", "2.5.4.7": "L", "2.5.4.8": "ST",
	"2.5.4.9": "STREET", "2.5.4.10": "O", "2.5.4.11": "OU", "2.5.4.17": "POSTALCODE",
	"0.9.2342.19200300.100.1.1": "UID", "0.9.2342.19200300.100.1.25": "DC", "1.2.840.113549.1.9.1": "EMAILADDRESS",
}

// certSubject returns the subject of a certificate, or nil if it cannot be parsed.
func certSubject(cert *x509.Certificate) distinguishedName {
	var sequence pkix.RDNSequence
	if _, err := asn1.Unmarshal(cert.RawSubject, &sequence); err != nil {
		return nil
	}
	var name distinguishedName
	for _, relative := range slices.Backward(sequence) {
		var attributes []string
		for _, a := range relative {
			value, ok := a.Value.(string)
			if !ok || strings.Contains(value, attributeSeparator) {
				return nil
			}
			kind := a.Type.String() // such as 2.5.4.3
			attributes = append(attributes, cmp.Or(attributeNames[kind], kind)+"="+value)
		}
		name = append(name, relativeName(attributes))
	}
	return name
}

// relativeName joins the attributes of one part. It sorts them, because their order has no meaning.
func relativeName(attributes []string) string {
	slices.Sort(attributes)
	return strings.Join(attributes, attributeSeparator)
}

// parseSubject parses a subject such as "CN=alice, O=Example". It returns nil if the text is not
// valid.
func parseSubject(text string) distinguishedName {
	var name distinguishedName
	var attributes []string
	for { // parse one attribute, such as CN=alice
		kind, rest, found := strings.Cut(text, "=")
		kind = strings.ToUpper(strings.TrimSpace(kind))
		if !found || kind == "" || strings.ContainsAny(kind, ",+\\") {
			return nil
		}
		value, end, rest := cutValue(rest)
		if end == badValue || strings.Contains(kind+value, attributeSeparator) {
			return nil
		}
		attributes = append(attributes, kind+"="+value)
		if end != '+' { // the part is complete: a plus would add an attribute to it
			name, attributes = append(name, relativeName(attributes)), nil
		}
		if end == 0 {
			return name
		}
		text = rest
	}
}

// badValue is what cutValue returns as end for an invalid escape sequence.
const badValue = '!'

// cutValue returns the attribute value at the start of text, the character that ends the value, and
// the text after this character. end is a comma or a plus, 0 at the end of the text, or badValue if
// the value is not valid.
func cutValue(text string) (value string, end byte, rest string) {
	text = strings.TrimLeft(text, " ")
	var b []byte
	kept := 0 // length without trailing spaces; an escaped space counts
	for i := 0; i < len(text); i++ {
		switch c := text[i]; c {
		case ',', '+':
			return string(b[:kept]), c, text[i+1:]
		case '\\':
			if i++; i == len(text) {
				return "", badValue, ""
			}
			if !strings.ContainsRune(` "#+,;<=>\`, rune(text[i])) { // no escaped character, but a byte as two hex digits
				octet, err := hex.DecodeString(text[i:min(i+2, len(text))])
				if err != nil || len(octet) != 1 {
					return "", badValue, ""
				}
				b = append(b, octet[0])
				i++
			} else {
				b = append(b, text[i])
			}
			kept = len(b)
		default:
			b = append(b, c)
			if c != ' ' {
				kept = len(b)
			}
		}
	}
	return string(b[:kept]), 0, ""
}

// sameParts reports whether two subjects have the same parts, in any order.
func (n distinguishedName) sameParts(other distinguishedName) bool {
	return len(n) > 0 && slices.Equal(slices.Sorted(slices.Values(n)), slices.Sorted(slices.Values(other)))
}

// userOfCert returns the user to which a certificate belongs, or nil. It looks for a user with the
// name of one of the certificate's email addresses, DNS names or URIs, and then of its subject.
// mayConnect reports whether a user may connect; other users are ignored.
func (l *logins) userOfCert(cert *x509.Certificate, mayConnect func(*User) bool) *User {
	names := slices.Concat(cert.EmailAddresses, cert.DNSNames)
	for _, uri := range cert.URIs {
		names = append(names, uri.String())
	}
	for _, name := range names {
		if u := l.users[name]; name != "" && u != nil && mayConnect(u) {
			return u
		}
	}
	// Then look for a user whose name is the subject: first with the parts in the same order, and
	// then in any order.
	subject := certSubject(cert)
	for _, match := range []func(a, b distinguishedName) bool{slices.Equal[distinguishedName], distinguishedName.sameParts} {
		for name, ofUser := range l.certSubjects {
			if len(subject) > 0 && match(ofUser, subject) && mayConnect(l.users[name]) {
				return l.users[name]
			}
		}
	}
	// As in nats-server, a user name without domain components (DC) also matches a certificate that
	// has some, because package pkix leaves them out of this text.
	if u := l.users[cert.Subject.ToRDNSequence().String()]; u != nil && u.Name != "" && mayConnect(u) {
		return u
	}
	return nil
}
