package broker

// GlobalAccount is the account of users whose Account is "". If a broker has no users,
// all clients are in it.
const GlobalAccount = "$G"

// DefaultSystemAccount is the default of Config.SystemAccount.
const DefaultSystemAccount = "$SYS"

// Account sets the limits, imports and mappings of an account. Accounts that are not in Config.Accounts
// have none.
type Account struct {
	Name string
	// Limits apply to each connection of the account's users. MaxConnections limits the
	// connections of all its users together.
	Limits Limits
	// Rules are the account's imports and mappings. Nil means that it has none.
	Rules *AccountRules
}

// AccountRules define where the messages of an account go.
type AccountRules struct {
	// Imports connect the account to others. Without them, no message passes between accounts.
	Imports []Import
	// Mappings change the subjects of the messages that the account's clients publish. For each
	// message, the first matching one is used; those without wildcards come first.
	Mappings []Mapping
}

// Mapping changes a subject to which clients publish.
type Mapping struct {
	// Subject is the subject to change. It may have wildcards.
	Subject string
	// To has the new subjects, each for a part of the messages. The other messages keep their
	// subject. But if Subject itself is in To, they are dropped, for example to test how programs
	// handle lost messages.
	To []MappedTo
}

// MappedTo is a new subject of a [Mapping].
type MappedTo struct {
	Subject string // $1 stands for the first wildcard * of Mapping.Subject
	Percent int    // the share of the messages that get this subject, up to 100
}

// Import makes a subject of another account available.
type Import struct {
	// Account is the other account, and Subject the subject there. It may have wildcards.
	Account, Subject string
	// To is the subject in the importing account. "" is the same as Subject. $1 stands for the
	// first wildcard * of Subject: with the Subject orders.*.new and To new.$1, a message to
	// orders.eu.new arrives as new.eu.
	To string
	// Service is set if the importing account sends requests: what its clients publish to To is
	// delivered in the other account, and the replies come back. Otherwise, the importing account
	// receives what is published to Subject in the other account.
	Service bool
	// Share gives the service details of the client that sends a request, such as its address and
	// user name. Otherwise, the service gets only the client's account and round-trip time.
	Share bool
	// Replies has the other account's settings for the service.
	Replies Replies
	// Problem, if set, is why the import has no effect. The broker logs it. A [Login] sets it, for
	// example if the other account does not export the subject.
	Problem string
}
