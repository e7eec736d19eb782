package doctor

//vigil:pure

import "strings"

// shellWord returns a name or subject as an argument for a command in a remedy. Users paste such a command into a shell,
// where > and $ have a meaning, and where a shortened name would not work.
func shellWord(text string) string {
	const plain = "abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ0123456789._-"
	if strings.Trim(text, plain) == "" {
		return onPage(text)
	}
	return "'" + strings.ReplaceAll(onPage(text), "'", `'\''`) + "'"
}
