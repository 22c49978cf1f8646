package proxy

import (
	"bytes"
	"encoding/json"
	"errors"
	"strings"
)

// object is a JSON object of which the proxy knows only some keys. Values stay raw, so that numbers keep their precision and unknown keys
// survive.
type object map[string]json.RawMessage

func parseObject(text []byte) (object, error) {
	var o object
	if err := json.Unmarshal(text, &o); err != nil {
		return nil, err
	}
	if o == nil { // null
		return nil, errors.New("not a JSON object")
	}
	return o, nil
}

// key returns the object's spelling of a key. The engine matches keys in any case, as encoding/json does.
func (o object) key(name string) string {
	if _, ok := o[name]; ok {
		return name
	}
	for k := range o {
		if strings.EqualFold(k, name) {
			return k
		}
	}
	return name
}

// edit returns body with the changes that change makes. It returns body itself if that is no JSON object, or if change reports false.
func edit(body []byte, change func(object) bool) []byte {
	o, err := parseObject(body)
	if err != nil || !change(o) {
		return body
	}
	return marshal(o)
}

func (o object) raw(name string) json.RawMessage { return o[o.key(name)] }

// present reports whether the key has a value other than null.
func (o object) present(name string) bool {
	raw := bytes.TrimSpace(o.raw(name))
	return len(raw) > 0 && !bytes.Equal(raw, []byte("null"))
}

// read unmarshals a value. It leaves into unchanged if the key is missing or null.
func (o object) read(name string, into any) error {
	if !o.present(name) {
		return nil
	}
	return json.Unmarshal(o.raw(name), into)
}

func (o object) set(name string, value any) { o[o.key(name)] = marshal(value) }

// object returns the value of a key as an object, which is empty if the key is missing or null.
func (o object) object(name string) (object, error) {
	if !o.present(name) {
		return object{}, nil
	}
	return parseObject(o.raw(name))
}

// marshal is like json.Marshal, but does not escape <, > and &. It cannot fail for strings, numbers and parsed objects.
func marshal(value any) []byte {
	var b bytes.Buffer
	e := json.NewEncoder(&b)
	e.SetEscapeHTML(false)
	if err := e.Encode(value); err != nil {
		panic("proxy: cannot encode a value as JSON: " + err.Error())
	}
	return bytes.TrimSuffix(b.Bytes(), []byte("\n"))
}

// words is a list of strings, which clients may also write as one string (Docker's strslice).
type words []string

// shimmed reports whether the command starts with the shim.
func (w words) shimmed() bool { return len(w) > 0 && w[0] == shimPath }

func (w *words) UnmarshalJSON(text []byte) error {
	if string(text) == "null" { // null would unmarshal as an empty string below
		return nil
	}
	var one string
	if json.Unmarshal(text, &one) == nil {
		*w = words{one}
		return nil
	}
	return json.Unmarshal(text, (*[]string)(w))
}
