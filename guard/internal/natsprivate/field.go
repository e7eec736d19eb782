package natsprivate

import "reflect"

// fieldValue returns a field of the struct that owner points to. It returns the zero Value if there
// is no such field.
func fieldValue(owner reflect.Value, name string) reflect.Value {
	if owner.Kind() != reflect.Pointer || owner.Elem().Kind() != reflect.Struct {
		return reflect.Value{}
	}
	return owner.Elem().FieldByName(name)
}

// field returns the address of a field, or nil if no field has this name and type.
func field[T any](owner reflect.Value, name string) *T {
	f := fieldValue(owner, name)
	if !f.IsValid() || f.Type() != reflect.TypeFor[T]() {
		return nil
	}
	return (*T)(f.Addr().UnsafePointer())
}

// pointerField returns a field that points to a private type. It returns the zero Value for a nil
// pointer, or a missing field.
func pointerField(owner reflect.Value, name string) reflect.Value {
	f := fieldValue(owner, name)
	if f.Kind() != reflect.Pointer || f.IsNil() {
		return reflect.Value{}
	}
	return reflect.NewAt(f.Type().Elem(), f.UnsafePointer())
}

// finder finds several fields of one struct, and remembers the names of the missing ones.
type finder struct {
	owner   reflect.Value
	missing []string
}

func find[T any](f *finder, name string) *T {
	found := field[T](f.owner, name)
	if found == nil {
		f.missing = append(f.missing, name)
	}
	return found
}
