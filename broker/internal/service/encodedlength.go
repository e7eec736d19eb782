package service

import (
	"cmp"
	"encoding"
	"encoding/json"
	"reflect"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"
)

// EncodedLength returns an upper bound for the length of json.Marshal(value), without building the text. It follows
// the types, so new fields count, too. Pass a pointer to avoid copies.
//
// The result is exact, with three exceptions. The fraction of a second counts as nine digits, so that the result does not
// depend on the clock. A field of an embedded struct counts even if another field hides it. Invalid UTF-8 counts
// as in [JSONLength].
func EncodedLength(value any) int64 { return int64(lengthOf(reflect.ValueOf(value))) }

func lengthOf(v reflect.Value) int {
	if !v.IsValid() {
		return len("null")
	}
	return measurerFor(v.Type())(v)
}

// measurer returns the length in JSON for values of one type.
type measurer func(reflect.Value) int

var measurers sync.Map // of measurer, by reflect.Type

func measurerFor(t reflect.Type) measurer {
	m, ok := measurers.Load(t)
	if !ok {
		m, _ = measurers.LoadOrStore(t, newMeasurer(t))
	}
	return m.(measurer)
}

func newMeasurer(t reflect.Type) measurer {
	switch zero, kind := reflect.Zero(t), t.Kind(); {
	case kind == reflect.Pointer, kind == reflect.Interface:
		return func(v reflect.Value) int { return lengthOf(v.Elem()) }
	case t == reflect.TypeFor[time.Time]():
		return timeLength
	case t == reflect.TypeFor[map[string]string]():
		return metadataLength
	case implements[json.Marshaler](t), implements[encoding.TextMarshaler](t):
		return marshaledLength
	case kind == reflect.String:
		return func(v reflect.Value) int { return len(`""`) + JSONLength(v.String()) }
	case kind == reflect.Bool:
		return func(v reflect.Value) int { return len(strconv.FormatBool(v.Bool())) }
	case zero.CanInt():
		return func(v reflect.Value) int { return len(strconv.AppendInt(make([]byte, 0, 20), v.Int(), 10)) }
	case zero.CanUint():
		return func(v reflect.Value) int { return len(strconv.AppendUint(make([]byte, 0, 20), v.Uint(), 10)) }
	case kind == reflect.Slice && t.Elem().Kind() != reflect.Uint8:
		return listLength
	case kind == reflect.Struct:
		if fields, ok := jsonFieldsOf(t); ok {
			return fields.length
		}
	}
	return marshaledLength
}

func implements[I any](t reflect.Type) bool {
	return reflect.PointerTo(t).Implements(reflect.TypeFor[I]())
}

// marshaledLength is for the types that are rare in long answers, such as floats.
func marshaledLength(v reflect.Value) int {
	if v.CanAddr() {
		v = v.Addr() // MarshalJSON may have a pointer receiver
	}
	text, _ := json.Marshal(v.Interface()) // the caller gets the error when it encodes the value
	return len(text)
}

func timeLength(v reflect.Value) int {
	t, _ := reflect.TypeAssert[time.Time](v)
	n := len(`"2006-01-02T15:04:05Z"`)
	if t.Nanosecond() != 0 {
		n += len(".999999999")
	}
	if _, offset := t.Zone(); offset != 0 {
		n += len("+07:00") - len("Z")
	}
	return n
}

func metadataLength(v reflect.Value) (n int) {
	if v.IsNil() {
		return len("null")
	}
	for key, value := range v.Interface().(map[string]string) {
		n += len(`"":"",`) + JSONLength(key) + JSONLength(value)
	}
	return inBrackets(n)
}

func listLength(v reflect.Value) (n int) {
	if v.IsNil() {
		return len("null")
	}
	measure := measurerFor(v.Type().Elem())
	for i := range v.Len() {
		n += measure(v.Index(i)) + len(",")
	}
	return inBrackets(n)
}

// inBrackets returns the length of an array or object. n is the length of its elements, with a comma after each.
func inBrackets(n int) int { return len("[]") + max(n-len(","), 0) }

// jsonField is a field of a struct that package json encodes.
type jsonField struct {
	index               int
	keyLength           int // with quotes and colon
	measure             measurer
	embedded            bool // the fields of this struct belong to the outer object
	omitEmpty, omitZero bool
}

type jsonFields []jsonField

// jsonFieldsOf returns the fields of a struct. ok is false for the option "string" and for unexported embedded types.
func jsonFieldsOf(t reflect.Type) (fields jsonFields, ok bool) {
	for f := range t.Fields() {
		tag := f.Tag.Get("json")
		parts := strings.Split(tag, ",")
		name, options := parts[0], parts[1:]
		isStruct := f.Type.Kind() == reflect.Struct || f.Type.Kind() == reflect.Pointer && f.Type.Elem().Kind() == reflect.Struct
		switch {
		case slices.Contains(options, "string"), f.Anonymous && !f.IsExported():
			return nil, false
		case f.IsExported() && tag != "-":
			fields = append(fields, jsonField{
				index: f.Index[0], keyLength: len(`"":`) + JSONLength(cmp.Or(name, f.Name)), measure: measurerFor(f.Type),
				embedded:  f.Anonymous && isStruct && name == "",
				omitEmpty: slices.Contains(options, "omitempty"), omitZero: slices.Contains(options, "omitzero"),
			})
		}
	}
	return fields, true
}

func (fields jsonFields) length(object reflect.Value) (n int) {
	for _, f := range fields {
		switch v := object.Field(f.index); {
		case (f.omitEmpty || f.embedded) && isEmpty(v), f.omitZero && v.IsZero():
		case f.embedded:
			if inner := f.measure(v) - len("{}"); inner > 0 {
				n += inner + len(",")
			}
		default:
			n += f.keyLength + f.measure(v) + len(",")
		}
	}
	return inBrackets(n)
}

// isEmpty reports whether the option omitempty leaves out a value.
func isEmpty(v reflect.Value) bool {
	switch v.Kind() {
	case reflect.Struct:
		return false
	case reflect.Slice, reflect.Map, reflect.Array:
		return v.Len() == 0
	}
	return v.IsZero()
}
