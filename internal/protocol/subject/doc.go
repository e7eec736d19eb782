// Package subject checks NATS subjects, and matches them with wildcard subjects, which are called
// patterns here.
//
//	subject = token *( "." token )
//	token   = 1*byte            ; any byte except "." and the four kinds of space
//	space   = " " / TAB / CR / LF
//
//	pattern = [ ( token / "*" ) *( "." ( token / "*" ) ) "." ] ">"
//	        / ( token / "*" ) *( "." ( token / "*" ) )
//
// Messages are published to a subject. Subscriptions have a pattern. In a pattern the token "*" matches
// exactly one token. The token ">" matches one or more tokens, and must be the last one. Only whole
// tokens are wildcards: "foo*", "foo.*bar" and "foo>" are literal. Subjects are case-sensitive and need
// not be UTF-8. This package does not limit their length; the protocol limits the control line.
//
//	pattern   matches                not
//	foo.*     foo.bar                foo  foo.bar.baz
//	foo.>     foo.bar  foo.bar.baz   foo
//	*.bar     foo.bar                bar
//	>         anything
//	foo*      foo*                   foobar
//
// A broker also accepts messages to invalid subjects. If a token is empty, no subscriber gets the
// message. In the subject "foo.*", the "*" is an ordinary token: the subscribers of "foo.*", "foo.>",
// "*.*", "*.>" and ">" get the message, but not those of "foo.bar". [Match] does the same.
//
// The functions accept strings and byte slices, and allocate no memory, except for the errors of
// [Check] and [CheckPattern]. A [Tree] finds overlapping patterns among many.
package subject

//vigil:pure
