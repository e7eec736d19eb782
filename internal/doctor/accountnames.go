package doctor

//vigil:pure

import "cmp"

// With JWTs, the servers identify an account by its public key, and so does the doctor. People know only the name in its JWT.

// NameAccount records the name of the account with this key. It ignores an empty name.
func (s *Snapshot) NameAccount(key, name string) {
	if name == "" || name == key || len(key) != keyLength {
		return
	}
	if s.accountNames == nil {
		s.accountNames = make(map[string]string)
	}
	s.accountNames[key] = name
}

// accountName returns the name that people know for an account. It is not safe to print.
func (s *Snapshot) accountName(key string) string { return cmp.Or(s.accountNames[key], key) }

// accountKey returns the key of the only account with this name. Otherwise it returns name, which may be a key.
func (s *Snapshot) accountKey(name string) string {
	var keys []string
	for key, other := range s.accountNames {
		if other == name {
			keys = append(keys, key)
		}
	}
	if len(keys) != 1 {
		return name
	}
	return keys[0]
}

// accountSuffix returns the end of a sentence, such as " in account APP". It is "" if the server has no accounts.
func (s *Snapshot) accountSuffix(key string) string {
	if key == "" || key == globalAccount {
		return ""
	}
	return " in account " + printable(s.accountName(key))
}
