package wire

//vigil:pure

// GeneratedIDForm is the form of the message IDs that package publisher generates. Each x is a hex digit.
const GeneratedIDForm = "xxxxxxxx-xxxx-8xxx-8000-0000xxxxxxxx"

// IsGeneratedID reports whether id has GeneratedIDForm.
func IsGeneratedID[Text string | []byte](id Text) bool {
	if len(id) != len(GeneratedIDForm) {
		return false
	}
	for i := range len(id) {
		if GeneratedIDForm[i] != 'x' && GeneratedIDForm[i] != id[i] {
			return false
		}
	}
	return true
}
