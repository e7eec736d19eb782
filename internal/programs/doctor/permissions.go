package doctor

//vigil:pure

import (
	"cmp"
	"fmt"
)

// checkPermissions reports whether the current user lacks the permission to subscribe or to publish to
// the subject.
func (d *diagnosis) checkPermissions() {
	if !d.loggedInToAccount() {
		return // the permissions are for the subjects of another account
	}
	name, permissions := "this user", &Permissions{} // empty permissions allow everything
	if u := d.current.User; u != nil {
		if u.Name != "" {
			name = "user " + printable(u.Name)
		}
		if u.Permissions != nil {
			permissions = u.Permissions
		}
	}
	const remedy = "change its permissions on the server, or log in as another user"
	refused := d.current.Refused
	if ok, rule := permissions.Subscribe.allows(d.subject); !ok {
		refused = rule
	}
	if refused != "" {
		d.add(Finding{Level: Critical, Kind: kindForbidden,
			Text:   fmt.Sprintf("%s has no permission to subscribe to %s: %s", name, printable(d.subject), refused),
			Remedy: remedy + "; a client whose subscription is refused stays connected, but receives nothing"})
	}
	if ok, rule := permissions.Publish.allows(d.subject); !ok {
		d.add(Finding{Level: Warning, Kind: kindForbidden,
			Text:   fmt.Sprintf("%s has no permission to publish to %s: %s", name, printable(d.subject), rule),
			Remedy: remedy})
	}
}

// loggedInToAccount reports whether the current user is in the account in which the messages are published.
// It is true if the user's account is unknown.
func (d *diagnosis) loggedInToAccount() bool {
	own := cmp.Or(d.current.Account, d.current.SystemAccount)
	return own == "" || own == d.account
}
