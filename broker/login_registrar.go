package broker

// Registrar is a [Login] that also accepts updates of accounts as messages. The nsc tool sends
// them.
type Registrar interface {
	Login
	// Registers reports whether messages to a subject are for the registrar. Only clients of the
	// system account, and of accounts that import the subject from it, can send them. The broker calls Registers only for subjects that contain
	// ".CLAIMS.". It must return quickly.
	Registers(subject string) bool
	// Register handles a message for the registrar. If changed is true, the broker authenticates the
	// clients of answer.Accounts again, as after a Reload.
	Register(subject string, payload []byte) (answer Registered, changed bool)
}

// Registered is the answer of a [Registrar] to a message.
type Registered struct {
	// Set either Data or Error. The answer is a JSON object with this value as "data" or "error",
	// and with a description of the broker as "server".
	Data, Error any
	// Plain, if not nil, has complete answers, one message each. They are sent in place of Data and
	// Error.
	Plain [][]byte
	// Accounts names the accounts that have changed. If it is empty, any account may have changed.
	// An [AccountFinder] need not name the accounts that import from them.
	Accounts []string
}
