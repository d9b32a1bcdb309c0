package configfile

import (
	"cmp"
	"encoding/json"
	"fmt"
	"reflect"
	"regexp"
	"slices"
	"strings"
)

// normalizeKey normalises a key, so that lockDuration, LockDuration and
// lock_duration compare equal.
func normalizeKey(key string) string { return strings.ToLower(separators.Replace(key)) }

var separators = strings.NewReplacer("_", "", "-", "")

// hasAnyKey reports whether n is a mapping with one of the keys.
func (n *node) hasAnyKey(keys ...string) bool {
	m, _ := n.value.(mapping)
	return slices.ContainsFunc(m, func(child *node) bool {
		return slices.ContainsFunc(keys, func(key string) bool { return normalizeKey(key) == normalizeKey(child.key) })
	})
}

// plainValue returns the value as package json would decode it, but with int64
// for integers.
func (n *node) plainValue() any {
	switch children := n.value.(type) {
	case list:
		out := make([]any, len(children))
		for i, child := range children {
			out[i] = child.plainValue()
		}
		return out
	case mapping:
		out := map[string]any{}
		for _, child := range children {
			out[child.key] = child.plainValue()
		}
		return out
	}
	return n.value
}

// decode stores n in the struct that to points to. Keys match field names after
// [normalizeKey], and lists are appended to the existing slices. Three field
// names are special:
//   - At receives the struct's position in the file.
//   - Other collects the keys that match no field.
//   - Name must not be empty.
func (n *node) decode(to any) error { return n.store(reflect.ValueOf(to).Elem()) }

func (n *node) store(v reflect.Value) error {
	items, isList := n.value.(list)
	members, isMapping := n.value.(mapping)
	switch kind := v.Kind(); {
	case v.Type() == reflect.TypeFor[*node]():
		v.Set(reflect.ValueOf(n))
	case n.value == nil && kind != reflect.Struct:
	case kind == reflect.Pointer:
		v.Set(reflect.New(v.Type().Elem()))
		return n.store(v.Elem())
	case v.Type() == reflect.TypeFor[mapping]():
		if !isMapping {
			return n.typeError("a mapping")
		}
		v.Set(reflect.ValueOf(members))
	case kind == reflect.Slice:
		if !isList {
			return n.typeError("a list")
		}
		for _, item := range items {
			item.key = "an item of " + n.key
			v.Set(reflect.Append(v, reflect.Zero(v.Type().Elem())))
			if err := item.store(v.Index(v.Len() - 1)); err != nil {
				return err
			}
		}
	case kind == reflect.Struct:
		if !isMapping && n.value != nil {
			return n.typeError("a mapping")
		}
		return n.storeFields(members, v)
	case kind == reflect.String:
		if isList || isMapping {
			return n.typeError("a single value")
		}
		v.SetString(n.text)
	case kind == reflect.Bool:
		b, ok := n.value.(bool)
		if !ok {
			return n.typeError("true or false")
		}
		v.SetBool(b)
	default:
		i, ok := n.value.(int64)
		if !ok || v.OverflowInt(i) {
			return n.typeError(fmt.Sprintf("an integer of at most %d bits", v.Type().Bits()))
		}
		v.SetInt(i)
	}
	return nil
}

func (n *node) storeFields(members mapping, v reflect.Value) error {
	if at := v.FieldByName("At"); at.IsValid() {
		at.Set(reflect.ValueOf(n.position))
	}
	var known []string
	for f := range v.Type().Fields() {
		if f.IsExported() && f.Name != "At" && f.Name != "Other" {
			known = append(known, f.Name)
		}
	}
	for _, child := range members {
		if i := slices.IndexFunc(known, func(name string) bool { return normalizeKey(name) == normalizeKey(child.key) }); i >= 0 {
			if err := child.store(v.FieldByName(known[i])); err != nil {
				return err
			}
		} else if other := v.FieldByName("Other"); other.IsValid() {
			other.Set(reflect.Append(other, reflect.ValueOf(child)))
		} else {
			keys := wordStart.ReplaceAllString(strings.Join(known, ", "), "${1}_$2")
			if err := child.unknownKey(brokerNames.Replace(strings.ToLower(keys))); err != nil {
				return err
			}
		}
	}
	if name := v.FieldByName("Name"); name.IsValid() && name.String() == "" {
		return n.errorf("%s needs a name", n.key)
	}
	return nil
}

// unknownKey returns the error for a key that is not one of known, or records it as a warning.
func (n *node) unknownKey(known string) error {
	if n.warnings == nil {
		return n.errorf("unknown key %q; the keys here are %s", n.key, known)
	}
	*n.warnings = append(*n.warnings, n.errorf("unknown key %q is ignored; the keys here are %s", n.key, known).Error())
	return nil
}

// tolerateUnknownKeys turns the unknown keys of n and its descendants into warnings.
func (n *node) tolerateUnknownKeys(warnings *[]string) {
	n.warnings = warnings
	items, _ := n.value.(list)
	members, _ := n.value.(mapping)
	for _, child := range slices.Concat(items, list(members)) {
		child.tolerateUnknownKeys(warnings)
	}
}

var (
	wordStart   = regexp.MustCompile(`([a-z])([A-Z])`)
	brokerNames = strings.NewReplacer("pub_sub", "pubsub", "service_bus", "servicebus", "rabbit_mq", "rabbitmq")
)

// typeError returns an error that names the expected type. It omits the value,
// which could be a password.
func (n *node) typeError(what string) error {
	return n.errorf("%s must be %s", cmp.Or(n.key, "the file"), what)
}

// stringValues returns the mapping's values as strings, spelled as in the file. A
// nested value becomes JSON.
func (m mapping) stringValues() map[string]string {
	out := map[string]string{}
	for _, n := range m {
		switch n.value.(type) {
		case list, mapping:
			text, _ := json.Marshal(n.plainValue()) // empty for NaN, which the broker then refuses
			out[n.key] = string(text)
		default:
			out[n.key] = n.text
		}
	}
	return out
}

// decodeEach calls unmarshal once for each member of m, with a JSON object that
// holds only that member. An error can then name the member's line.
func (m mapping) decodeEach(unmarshal func([]byte) error) error {
	for _, n := range m {
		text, err := json.Marshal(map[string]any{n.key: n.plainValue()})
		if err == nil {
			err = unmarshal(text)
		}
		if err != nil {
			return n.wrap("key", n.key, err)
		}
	}
	return nil
}
