package cli

import (
	"errors"
	"fmt"
	"strconv"
	"strings"
	"time"
	"unicode"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"
)

// Time returns the value of a duration flag that sets *field. It also sets *field to def, the default.
func Time(field *time.Duration, def time.Duration) pflag.Value {
	*field = def
	return (*timeValue)(field)
}

// timeValue is a [pflag.Value] that accepts everything that [ParseTime] does.
type timeValue time.Duration

// timeKind is the type name that --help shows. It is also that of pflag's own durations.
const timeKind = "duration"

// Set implements pflag.Value.
func (v *timeValue) Set(text string) error {
	d, err := ParseTime(text)
	if err == nil {
		*v = timeValue(d)
	}
	return err
}

// String implements pflag.Value.
func (v *timeValue) String() string {
	if *v == 0 {
		return "0" // --help omits this default
	}
	return time.Duration(*v).String()
}

// Type implements pflag.Value.
func (v *timeValue) Type() string { return timeKind }

// errTime is the error for a text that is not a duration.
var errTime = errors.New("want a time such as 500ms, 5s or 1m30s")

// unitNames maps the units that people write to those of time.ParseDuration.
var unitNames = map[string]string{
	"ns": "ns", "us": "us", "µs": "us", "μs": "us", "ms": "ms", "msec": "ms", "s": "s", "sec": "s", "secs": "s", "second": "s", "seconds": "s",
	"m": "m", "min": "m", "mins": "m", "minute": "m", "minutes": "m", "h": "h", "hour": "h", "hours": "h",
}

// hoursIn has the units that time.ParseDuration lacks.
var hoursIn = map[string]float64{
	"d": 24, "day": 24, "days": 24,
	"w": 7 * 24, "week": 7 * 24, "weeks": 7 * 24,
	"y": 365 * 24, "year": 365 * 24, "years": 365 * 24,
}

// smallerUnit has the unit for a last number without a unit, by the unit before it: 1m30 is 1m30s, and
// 1h30 is 1h30m.
var smallerUnit = map[string]string{"h": "m", "m": "s"}

// ParseTime parses a duration. It accepts everything that time.ParseDuration does, and also "5 s",
// "1m30", "1,5s", "7d", "2w", "1y", and a bare number of seconds. It rejects 1,500s, because the comma could be a
// decimal or a thousands separator.
func ParseTime(text string) (time.Duration, error) {
	if d, err := time.ParseDuration(text); err == nil {
		return d, nil
	}
	var normalized strings.Builder // the text in the form that time.ParseDuration accepts
	rest := strings.TrimSpace(text)
	if strings.HasPrefix(rest, "-") {
		normalized.WriteByte('-')
		rest = rest[1:]
	}
	for lastUnit := ""; rest != ""; { // each round removes one number and its unit from rest
		number := leading(rest, "0123456789.,")
		rest = strings.TrimLeft(rest[len(number):], " ")
		unit := strings.TrimSuffix(rest, strings.TrimLeftFunc(rest, unicode.IsLetter))
		rest = strings.TrimLeft(rest[len(unit):], " ")
		whole, fraction, comma := strings.Cut(number, ",")
		malformed := whole == "" || fraction == "" || strings.ContainsAny(fraction, ".,") // ",5", "1," or "1,5.2"
		ambiguous := len(fraction) == 3                                                   // "1,500"
		switch {
		case number == "", comma && (malformed || ambiguous):
			return 0, errTime
		case hoursIn[strings.ToLower(unit)] > 0:
			unit = strings.ToLower(unit)
		case unit != "":
			unit = unitNames[unit]
		case lastUnit == "": // a bare number
			unit = "s"
		default:
			unit = smallerUnit[lastUnit]
		}
		lastUnit = unit
		if unit == "" {
			return 0, errTime
		}
		normalized.WriteString(inGoUnit(strings.Replace(number, ",", ".", 1), unit))
	}
	d, err := time.ParseDuration(normalized.String())
	if err != nil {
		return 0, errTime
	}
	return d, nil
}

// inGoUnit joins a number and its unit for time.ParseDuration, which also finds an invalid number or an overflow.
func inGoUnit(number, unit string) string {
	n, err := strconv.ParseFloat(number, 64)
	if err != nil || hoursIn[unit] == 0 {
		return number + unit
	}
	return fmt.Sprintf("%.9fh", n*hoursIn[unit])
}

// leading returns the beginning of text that consists only of these characters.
func leading(text, characters string) string {
	return text[:len(text)-len(strings.TrimLeft(text, characters))]
}

// flagError returns the error for an invalid flag: one line with an example of a valid value, or with similar flags.
func flagError(cmd *cobra.Command, err error) error {
	if unknown, ok := errors.AsType[*pflag.NotExistError](err); ok {
		if hint := flagHint(cmd, unknown); hint != "" {
			return fmt.Errorf("%w; %s", err, hint)
		}
	}
	wrong, ok := errors.AsType[*pflag.InvalidValueError](err)
	if !ok {
		return err
	}
	flag := wrong.GetFlag()
	return fmt.Errorf("--%s %q: %s", flag.Name, wrong.GetValue(), wantedValue(flag, errors.Unwrap(wrong)))
}

// wantedValue describes a valid value of a flag whose Set has returned err.
func wantedValue(flag *pflag.Flag, err error) string {
	switch flag.Value.Type() {
	case "int", "int64", "uint", "uint64":
		return "want a whole number such as 10"
	case "float64":
		return "want a number such as 1.5"
	case "bool":
		return "want true or false"
	case timeKind: // also pflag's own durations
		return errTime.Error()
	}
	return err.Error()
}

// Unquoted removes spaces, a byte order mark and quotes around a text. A shell removes quotes itself, but other
// programs that set variables from a file keep them.
func Unquoted(text string) string {
	text = strings.TrimSpace(strings.TrimPrefix(text, "\ufeff"))
	if n := len(text); n >= 2 && text[0] == text[n-1] && (text[0] == '"' || text[0] == '\'') {
		return strings.TrimSpace(text[1 : n-1])
	}
	return text
}
