// Package clientconfig checks that the subscriber and the publisher pass all their settings on.
package clientconfig

import (
	"context"
	"crypto/tls"
	"log/slog"
	"net"
	"reflect"
	"testing"
	"time"

	"vigil/auth"
	"vigil/connection"
	"vigil/heartbeat"
)

// Check sets one field of Config after another. If Inner has a field of the same name, convert must copy the value.
func Check[Config, Inner any](t *testing.T, convert func(Config) Inner) {
	values := []any{
		true, 7, "name", time.Minute, heartbeat.Default(), auth.Token("secret"), context.TODO(), new(tls.Config), slog.Default(),
		func(connection.Event) {},
		func(context.Context, string, string) (net.Conn, error) { return nil, nil },
	}
	for field := range reflect.TypeFor[Config]().Fields() {
		if _, ok := reflect.TypeFor[Inner]().FieldByName(field.Name); !ok {
			continue
		}
		var want reflect.Value
		for _, v := range values {
			if reflect.TypeOf(v).AssignableTo(field.Type) {
				want = reflect.ValueOf(v)
			}
		}
		if !want.IsValid() {
			t.Errorf("%s: add a value of type %v to values", field.Name, field.Type)
			continue
		}
		var cfg Config
		reflect.ValueOf(&cfg).Elem().FieldByIndex(field.Index).Set(want)
		got := reflect.ValueOf(convert(cfg)).FieldByName(field.Name)
		if got.Kind() == reflect.Interface {
			got = got.Elem()
		}
		equal := false
		if want.Kind() == reflect.Func {
			equal = got.Pointer() == want.Pointer() // the same code: functions cannot be compared
		} else {
			equal = got.IsValid() && got.Equal(want)
		}
		if !equal {
			t.Errorf("%s is not copied", field.Name)
		}
	}
}
