package tomlfile

import (
	"cmp"
	"errors"
	"reflect"
	"strings"

	"github.com/pelletier/go-toml/v2/unstable"
)

// ErrUnknownKey is the cause of an Error in a file that has no mistake of syntax or type.
var ErrUnknownKey = errors.New("unknown key")

// keyChecker compares the keys of a text with the fields of structs.
type keyChecker struct {
	parser unstable.Parser
	fields map[reflect.Type]map[string]reflect.Type // by lower-case key
}

// place is a table, and the type into which it is decoded.
type place struct {
	key  string // dotted
	into reflect.Type
}

// checkKeys returns an *Error for the first key of a valid text for which a type has no field.
func checkKeys(text []byte, into reflect.Type) (err error) {
	c := keyChecker{fields: map[reflect.Type]map[string]reflect.Type{}}
	c.parser.Reset(text)
	root := place{into: into}
	for table := root; err == nil && c.parser.NextExpression(); {
		if node := c.parser.Expression(); node.Kind == unstable.KeyValue {
			err = c.check(table, node)
		} else {
			table, err = c.follow(root, node.Key())
		}
	}
	return err
}

// check checks a key with its value, or the contents of a value.
func (c *keyChecker) check(at place, node *unstable.Node) error {
	if node.Kind == unstable.KeyValue {
		inner, err := c.follow(at, node.Key())
		if err != nil {
			return err
		}
		return c.check(inner, node.Value())
	}
	for children := node.Children(); children.Next(); {
		if err := c.check(at, children.Node()); err != nil {
			return err
		}
	}
	return nil
}

// follow returns the place that a dotted key names in a table.
func (c *keyChecker) follow(at place, key unstable.Iterator) (place, error) {
	for key.Next() {
		table := elementOf(at.into)
		if table.Kind() != reflect.Struct { // a map or an interface takes any key
			break
		}
		name := string(key.Node().Data)
		at = place{key: strings.TrimPrefix(at.key+"."+name, "."), into: c.fieldsOf(table)[strings.ToLower(name)]}
		if at.into == nil {
			return at, &Error{Line: c.parser.Shape(key.Node().Raw).Start.Line, Key: at.key, Err: ErrUnknownKey}
		}
	}
	return at, nil
}

func elementOf(t reflect.Type) reflect.Type {
	for t.Kind() == reflect.Pointer || t.Kind() == reflect.Slice {
		t = t.Elem()
	}
	return t
}

// fieldsOf returns the fields of a struct as go-toml names them.
func (c *keyChecker) fieldsOf(table reflect.Type) map[string]reflect.Type {
	if c.fields[table] != nil {
		return c.fields[table]
	}
	fields := map[string]reflect.Type{}
	for _, field := range reflect.VisibleFields(table) {
		tag, _, _ := strings.Cut(field.Tag.Get("toml"), ",")
		if field.IsExported() && !field.Anonymous && tag != "-" {
			fields[strings.ToLower(cmp.Or(tag, field.Name))] = field.Type
		}
	}
	c.fields[table] = fields
	return fields
}
