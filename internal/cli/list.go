package cli

import "github.com/spf13/pflag"

// List returns the value of a flag whose items are separated by commas. If the flag is repeated, *field gets the items
// of all. *field must be empty. Unlike pflag's slices, it does not parse CSV, so a password in a URL can contain quotes.
func List(field *string) pflag.Value { return (*listValue)(field) }

type listValue string

// Set implements pflag.Value.
func (v *listValue) Set(text string) error {
	items := listValue(Unquoted(text))
	if *v != "" && items != "" {
		*v += ","
	}
	*v += items
	return nil
}

// String implements pflag.Value.
func (v *listValue) String() string { return string(*v) }

// Type implements pflag.Value.
func (v *listValue) Type() string { return "string" }
