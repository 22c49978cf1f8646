package cni

import (
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"reflect"
	"slices"
	"strings"

	"weave.example/weave/internal/util/spelling"
)

// OurNet is the type of weave's network plugin.
const OurNet = "weave-net"

// runtimeKeys are the keys of a configuration whose values the runtime reads or fills in.
var runtimeKeys = []string{"cniVersions", "capabilities", "disableCheck", "disableGC", "runtimeConfig", "args", "prevResult"}

// Ignored explains each key in weave's part of the configuration that weave does not know. Refusing them would keep all pods of a node from
// starting.
func (c *Call) Ignored() (why []string) {
	var config map[string]any
	_ = json.Unmarshal(c.input, &config) // read has checked it
	maps.DeleteFunc(config, func(key string, _ any) bool {
		if strings.EqualFold(key, "ipam") {
			return !c.Config.IPAM.Ours()
		}
		return c.Config.Type != OurNet || slices.Contains(runtimeKeys, key) || strings.HasPrefix(key, "cni.dev/")
	})
	for _, text := range unknownKeys("", config, reflect.TypeFor[Config]()) {
		why = append(why, fmt.Sprintf("weave ignores a key in the CNI configuration of the network %q: %s", c.Config.Name, text))
	}
	return why
}

// unknownKeys explains the keys in a JSON value that no field of t receives. path leads to the value.
func unknownKeys(path string, value any, t reflect.Type) (why []string) {
	if list, ok := value.([]any); ok && t.Kind() == reflect.Slice {
		for _, item := range list {
			why = append(why, unknownKeys(path, item, t.Elem())...)
		}
	}
	object, ok := value.(map[string]any)
	if !ok || t.Kind() != reflect.Struct {
		return why
	}
	var names []string
	for f := range t.Fields() {
		name, _, _ := strings.Cut(f.Tag.Get("json"), ",")
		names = append(names, name)
	}
	for _, key := range slices.Sorted(maps.Keys(object)) {
		if i := slices.IndexFunc(names, func(name string) bool { return strings.EqualFold(name, key) }); i >= 0 { // as package json matches
			why = append(why, unknownKeys(path+key+".", object[key], t.Field(i).Type)...)
		} else {
			why = append(why, fmt.Sprintf("%q is unknown: %s", path+key, spelling.Advice(key, names)))
		}
	}
	return why
}

// below adds key to the path in an error of an UnmarshalJSON method. Package json returns such an error unchanged.
func below(key string, err error) error {
	if wrong, ok := errors.AsType[*json.UnmarshalTypeError](err); ok {
		wrong.Field = strings.TrimSuffix(key+"."+wrong.Field, ".")
	}
	return err
}

// explainJSON restates an error from decoding a configuration, with the key or the line and without Go's types.
func explainJSON(input []byte, err error) string {
	if wrong, ok := errors.AsType[*json.UnmarshalTypeError](err); ok && wrong.Field != "" {
		should := "a string"
		switch t := wrong.Type; {
		case t.Kind() == reflect.Bool:
			should = "true or false, without quotes"
		case t.Kind() == reflect.Int:
			should = "a whole number, without quotes"
		case t.Kind() == reflect.Slice:
			should = "a list in [ ]"
		case t.Kind() == reflect.Map, t.Kind() == reflect.Struct && t.PkgPath() != "net/netip":
			should = "an object in { }"
		}
		return fmt.Sprintf("%q should be %s", wrong.Field, should)
	}
	if wrong, ok := errors.AsType[*json.SyntaxError](err); ok && len(input) > 0 {
		n := strings.Count(string(input[:max(wrong.Offset-1, 0)]), "\n")
		if why := spelling.Lookalike(strings.Split(string(input), "\n")[n]); why != "" {
			return fmt.Sprintf("line %d: %s", n+1, why)
		}
		return fmt.Sprintf("line %d: %v", n+1, err)
	}
	return err.Error()
}
