// Package permit checks subjects against the permissions of a user.
//
// A rule is a subject, which may have wildcards, and perhaps a queue group. [Permissions] have the rules for publishing and
// subscribing. [AllowedReplies] has the reply subjects to which one client with allow_responses may publish. [Subjects] are
// plain lists, which can also be compared with wildcard subjects, as leaf connections need.
//
// The broker checks permissions when it makes a route, and caches the result with it. So messages cost the same with and
// without logins. A reload of the configuration makes all routes invalid.
package permit
