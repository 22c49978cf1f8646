package wire

import (
	"encoding"
	"flag"
	"fmt"
	"math"
	"net/netip"
	"net/url"
	"reflect"
	"strconv"
	"strings"
	"time"

	"weave.example/weave/internal/api"
	"weave.example/weave/internal/util/spelling"
)

// A field is a parameter of a request.
type field struct {
	name, option string
	value        reflect.Value
}

// fields returns the tagged fields of a struct, and those of the structs that it embeds without a tag.
func fields(v reflect.Value) (list []field) {
	for i := range v.NumField() {
		f := v.Type().Field(i)
		if tag, ok := f.Tag.Lookup("form"); ok {
			name, option, _ := strings.Cut(tag, ",")
			list = append(list, field{name, option, v.Field(i)})
		} else if f.Anonymous {
			list = append(list, fields(v.Field(i))...)
		}
	}
	return list
}

// isForm reports whether a request, or a pointer to one, travels as a form. Embedded structs do not count, because requests of both kinds
// embed them, unless there is no other field.
func isForm(request any) bool {
	t := reflect.Indirect(reflect.ValueOf(request)).Type()
	own := false
	for f := range t.Fields() {
		if f.Tag.Get("form") != "" {
			return true
		}
		own = own || !f.Anonymous
	}
	return !own
}

// Encode returns the form of a request.
func Encode(request any) url.Values {
	form := url.Values{}
	for _, f := range fields(reflect.ValueOf(request)) {
		switch {
		case f.value.IsZero():
		case f.value.Kind() == reflect.Slice:
			for _, item := range f.value.Seq2() {
				form.Add(f.name, fmt.Sprint(item))
			}
		default:
			form.Set(f.name, fmt.Sprint(reflect.Indirect(f.value)))
		}
	}
	return form
}

// Decode fills in the request to which request points. Its errors are of KindInvalid.
func Decode(form url.Values, request any) error {
	for _, f := range fields(reflect.ValueOf(request).Elem()) {
		if err := f.decode(form[f.name]); err != nil {
			return api.Invalid(err.Error())
		}
	}
	return nil
}

func (f field) decode(texts []string) error {
	first := ""
	if len(texts) > 0 {
		first = texts[0]
	}
	switch t := f.value.Type(); {
	case f.option == "once" && len(texts) != 1:
		return fmt.Errorf("error: must supply one %s parameter", f.name)
	case f.option == "loose":
		f.value.SetBool(first == "true")
	case f.option == "present":
		f.value.SetBool(len(texts) > 0)
	case t.Kind() == reflect.Slice:
		for i, text := range texts {
			f.value.Set(reflect.Append(f.value, reflect.Zero(t.Elem())))
			if err := f.parse(f.value.Index(i), text); err != nil {
				return err
			}
		}
	case t.Kind() == reflect.Pointer && len(texts) > 0:
		f.value.Set(reflect.New(t.Elem()))
		return f.parse(f.value.Elem(), first)
	case first != "" || f.option == "required":
		return f.parse(f.value, first)
	}
	return nil
}

// parse sets v, which is the field's value or a part of it.
func (f field) parse(v reflect.Value, text string) (err error) {
	want := ""
	switch p := v.Addr().Interface().(type) {
	case flag.Value:
		return p.Set(text)
	case *netip.Addr:
		*p, err = netip.ParseAddr(text)
		return BadAddress(err)
	case *netip.Prefix:
		*p, err = netip.ParsePrefix(text)
		want = "ADDRESS/LENGTH"
	case encoding.TextUnmarshaler:
		return p.UnmarshalText([]byte(text))
	case *bool:
		*p, err = strconv.ParseBool(text)
		want = "true or false"
	case *time.Duration:
		*p, err = spelling.ParseDuration(text)
		want = "a time such as 30m"
	default:
		if v.Kind() == reflect.String {
			v.SetString(text)
			break
		}
		var n uint64
		n, err = strconv.ParseUint(text, 10, v.Type().Bits())
		v.SetUint(n)
		want = fmt.Sprint("a number up to ", uint64(math.MaxUint64)>>(64-v.Type().Bits()))
	}
	if err != nil {
		return fmt.Errorf("invalid %s %q, should be %s", f.name, text, want)
	}
	return nil
}

// BadAddress returns Weave Net's error for a malformed address, or nil if err is nil.
func BadAddress(err error) error {
	if err == nil {
		return nil
	}
	return api.Invalid("unable to parse ip addr: " + err.Error())
}
