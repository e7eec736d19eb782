package login

import (
	"fmt"
	"regexp"
	"slices"
	"strings"

	"github.com/nats-io/jwt/v2"
)

// An account may give its users roles. A role is a signing key of the account with a template for
// permissions. The template's subjects may contain placeholders, such as "orders.{{name()}}". They
// are replaced by values of the user: name(), subject(), tag(KEY), account-name(),
// account-subject(), account-tag(KEY). If a tag has several values, each value results in one
// permission.

var placeholderPattern = regexp.MustCompile(`\{\{[^{}]*\}\}`)

// maxExpanded is the maximum number of permissions that a template may result in.
const maxExpanded = 4096

// maxExpandedLength limits each of these permissions, in bytes. Otherwise a template that repeats a long
// value could use up the memory.
const maxExpandedLength = 4096

// applyTemplate returns the permissions and limits of a role for a user: the placeholders in the
// subjects are replaced.
func applyTemplate(role jwt.UserPermissionLimits, user *jwt.UserClaims, account *accountClaims) (jwt.UserPermissionLimits, error) {
	for _, side := range []*jwt.Permission{&role.Pub, &role.Sub} {
		// If a placeholder has no valid value, an allow entry is dropped. A deny entry is an error:
		// dropping it would allow more than intended.
		limited := len(side.Allow) > 0
		var err error
		if side.Allow, err = expand(side.Allow, user, account, false); err != nil {
			return role, err
		}
		if side.Deny, err = expand(side.Deny, user, account, true); err != nil {
			return role, err
		}
		if limited && len(side.Allow) == 0 { // all entries were dropped: an empty list would allow everything
			side.Deny = append(side.Deny, ">")
		}
	}
	return role, nil
}

// expand replaces the placeholders in subjects. Resulting subjects that are not valid are left out.
// But if allValid is set, expand returns an error for them, and for a placeholder without values.
func expand(patterns []string, user *jwt.UserClaims, account *accountClaims, allValid bool) (jwt.StringList, error) {
	var list jwt.StringList
	for _, pattern := range patterns {
		placeholders := placeholderPattern.FindAllString(pattern, -1)
		if len(placeholders) == 0 {
			list = append(list, pattern)
			continue
		}
		filled := []string{pattern} // grows with each placeholder that has several values
		for _, placeholder := range placeholders {
			values, err := placeholderValues(placeholder, user, account)
			if err != nil {
				return nil, fmt.Errorf("%q: %w", pattern, err)
			}
			if len(filled)*len(values) > maxExpanded {
				return nil, fmt.Errorf("%q: more than %d permissions", pattern, maxExpanded)
			}
			var next []string
			for _, text := range filled {
				for _, value := range values {
					if len(text)-len(placeholder)+len(value) > maxExpandedLength {
						return nil, fmt.Errorf("a permission with %s is longer than %d bytes", placeholder, maxExpandedLength)
					}
					next = append(next, strings.Replace(text, placeholder, value, 1))
				}
			}
			filled = next
		}
		valid := slices.DeleteFunc(slices.Clone(filled), func(text string) bool { return !isSubject(text) })
		if allValid && (len(valid) < len(filled) || len(valid) == 0) {
			return nil, fmt.Errorf("%q is not a valid subject for this user", pattern)
		}
		filled = valid
		if list = append(list, filled...); len(list) > maxExpanded {
			return nil, fmt.Errorf("more than %d permissions", maxExpanded)
		}
	}
	return list, nil
}

// placeholderValues returns the values for a placeholder such as "{{tag(region)}}".
func placeholderValues(placeholder string, user *jwt.UserClaims, account *accountClaims) ([]string, error) {
	name := strings.TrimSpace(strings.Trim(placeholder, "{}"))
	switch strings.ToLower(name) {
	case "name()":
		return []string{user.Name}, nil
	case "subject()":
		return []string{user.Subject}, nil
	case "account-name()":
		return []string{account.Name}, nil
	case "account-subject()":
		return []string{account.Subject}, nil
	}
	for _, tags := range []struct {
		function string
		list     jwt.TagList
	}{{"tag(", user.Tags}, {"account-tag(", account.Tags}} {
		if len(name) < len(tags.function) || !strings.EqualFold(name[:len(tags.function)], tags.function) || !strings.HasSuffix(name, ")") {
			continue
		}
		var values []string
		key := strings.ToLower(name[len(tags.function):len(name)-1]) + ":"
		for _, tag := range tags.list {
			if value, ok := strings.CutPrefix(tag, key); ok {
				values = append(values, value)
			}
		}
		return values, nil
	}
	return nil, fmt.Errorf("%s is unknown", placeholder)
}

// isSubject reports whether text is a valid subject for a permission. The values of placeholders
// may contain any characters, so the result may be invalid.
func isSubject(text string) bool {
	tokens := strings.Split(text, ".")
	for i, token := range tokens {
		if token == "" || strings.ContainsAny(token, "\t\r\n\f") || token == ">" && i < len(tokens)-1 {
			return false
		}
	}
	return !strings.Contains(text, " ")
}
