package streamcmd

//vigil:pure

import (
	"errors"
	"fmt"
	"math/big"
	"regexp"
	"strings"
	"time"

	"github.com/dustin/go-humanize"

	"vigil/internal/base/units"
	"vigil/internal/cli"
)

// unlimited is the value of a flag that requires no limit. A flag that is not given is 0, as in publisher.StreamConfig.
const unlimited = -1

// limitFlag is a pflag.Value for a limit.
type limitFlag[T int64 | time.Duration] struct {
	value *T
	parse func(string) (T, error)
}

func ageFlag(value *time.Duration) limitFlag[time.Duration] {
	return limitFlag[time.Duration]{value, parseAge}
}

// maxAgeFlag also sets typed to the flag's text.
func maxAgeFlag(value *time.Duration, typed *string) limitFlag[time.Duration] {
	return limitFlag[time.Duration]{value, func(text string) (time.Duration, error) {
		*typed = text
		return parseAge(text)
	}}
}

// sizeFlag also sets inNatsTool to the result of natsToolSize.
func sizeFlag(value, inNatsTool *int64) limitFlag[int64] {
	return limitFlag[int64]{value, func(text string) (int64, error) {
		*inNatsTool = natsToolSize(text)
		return parseSize(text)
	}}
}

// natsToolSize returns the size that the nats tool reads in a text such as 1G: there, K is 1024. It returns 0 for a text
// whose unit is not a single letter such as K.
func natsToolSize(text string) int64 {
	parts := quantity.FindStringSubmatch(text)
	if parts == nil || len(parts[2]) != 1 {
		return 0
	}
	size, _ := parseSize(text + "B")
	return size
}

// Set implements pflag.Value. As in the nats tool, -1 and 0 mean no limit.
func (f limitFlag[T]) Set(text string) (err error) {
	text = strings.TrimSpace(text)
	var limit T
	if text != "-1" && text != "unlimited" {
		limit, err = f.parse(text)
	}
	if limit == 0 {
		limit = unlimited
	}
	*f.value = limit
	return err
}

// String implements pflag.Value.
func (f limitFlag[T]) String() string {
	if *f.value == 0 {
		return "" // --help omits this default
	}
	return fmt.Sprint(*f.value)
}

// Type implements pflag.Value.
func (f limitFlag[T]) Type() string { return "limit" }

var (
	errAge  = errors.New("want a time such as 90s, 12h, 7d, 2w or 1y, below 292 years")
	errSize = errors.New("want a size such as 4096, 500MB or 1.5GB")
)

// quantity matches a number and its unit. A comma before three digits could separate thousands, and is not accepted.
var quantity = regexp.MustCompile(`^(\d+(?:\.\d+|,\d\d?)?) *([a-zA-Z]*)$`)

const day = 24 * time.Hour

// parseAge parses a duration that is not negative.
func parseAge(text string) (time.Duration, error) {
	d, err := cli.ParseTime(text)
	if err != nil || d < 0 {
		return 0, errAge
	}
	return d, nil
}

// parseSize parses a number of bytes. As in the broker's configuration, K is 1000, and KB and KiB are 1024.
func parseSize(text string) (int64, error) {
	parts := quantity.FindStringSubmatch(text)
	if parts == nil {
		return 0, errSize
	}
	number, unit := parts[1], strings.ToLower(parts[2])
	if unit == "b" || unit == "bytes" {
		unit = ""
	}
	factor, err := units.Scale(1, unit)
	size, fits := multiply(number, factor)
	isPartOfByte := unit == "" && strings.ContainsAny(number, ".,")
	if err != nil || !fits || isPartOfByte {
		return 0, errSize
	}
	return size, nil
}

// multiply returns a decimal number times factor. It rounds up, because 0 would mean no limit.
func multiply(number string, factor int64) (product int64, fits bool) {
	exact, ok := new(big.Rat).SetString(strings.Replace(number, ",", ".", 1))
	if !ok {
		return 0, false
	}
	exact.Mul(exact, big.NewRat(factor, 1))
	whole := new(big.Int).Quo(exact.Num(), exact.Denom())
	if !exact.IsInt() {
		whole.Add(whole, big.NewInt(1))
	}
	return whole.Int64(), whole.IsInt64()
}

// formatAge returns a positive duration exactly, in a form that parseAge accepts: 7d, 1h30m.
func formatAge(d time.Duration) (text string) {
	if d >= day {
		text += fmt.Sprintf("%dd", d/day)
	}
	if hours := d % day / time.Hour; hours > 0 {
		text += fmt.Sprintf("%dh", hours)
	}
	if minutes := d % time.Hour / time.Minute; minutes > 0 {
		text += fmt.Sprintf("%dm", minutes)
	}
	if rest := d % time.Minute; rest > 0 {
		text += rest.String()
	}
	return text
}

// formatSize returns a size such as 1.5 GiB.
func formatSize(bytes int64) string {
	return humanize.IBytes(uint64(max(bytes, 0)))
}
