package api

//vigil:pure

import "strconv"

// SizeText formats a number of bytes for errors and warnings, such as "9.8MB".
func SizeText(n int64) string {
	units := [...]string{"", "KB", "MB", "GB", "TB"}
	unit, size := 0, float64(n)
	for ; size >= 1024 && unit < len(units)-1; unit++ {
		size /= 1024
	}
	digits := 0
	if unit > 0 && size < 100 {
		digits = 1
	}
	return strconv.FormatFloat(size, 'f', digits, 64) + units[unit]
}
