package stream

import (
	"bytes"
	"errors"
	"go/ast"
	"go/parser"
	"go/token"
	"path/filepath"
	"reflect"
	"regexp"
	"strconv"
	"testing"

	"ursula/core/base/feature"
)

// declaredOps returns the package's Op constants by name. It reads the source, so that no list
// needs maintenance.
func declaredOps(t *testing.T) map[string]Op {
	paths, err := filepath.Glob("*.go")
	if err != nil {
		t.Fatal(err)
	}
	ops, opName := map[string]Op{}, regexp.MustCompile(`^Op[A-Z]`)
	for _, path := range paths {
		file, err := parser.ParseFile(token.NewFileSet(), path, nil, parser.SkipObjectResolution)
		if err != nil {
			t.Fatal(err)
		}
		ast.Inspect(file, func(n ast.Node) bool {
			spec, ok := n.(*ast.ValueSpec)
			if !ok || !opName.MatchString(spec.Names[0].Name) {
				return true
			}
			name, number := spec.Names[0].Name, ""
			if len(spec.Values) == 1 {
				if literal, ok := spec.Values[0].(*ast.BasicLit); ok {
					number = literal.Value
				}
			}
			value, err := strconv.ParseUint(number, 10, 8)
			if err != nil {
				t.Fatalf("%s needs a literal number, because it is part of the log format", name)
			}
			ops[name] = Op(value)
			return false
		})
	}
	return ops
}

func TestEveryOperationHasACompleteRow(t *testing.T) {
	declared, rows := declaredOps(t), 0
	for name, op := range declared {
		row := reflect.ValueOf(op.properties())
		for i := range row.NumField() {
			if rule := row.Field(i); rule.Kind() == reflect.Uint8 && rule.IsZero() {
				t.Errorf("%s has no %s rule in the operations table", name, row.Type().Field(i).Name)
			}
		}
		if op.HasQuota() && !op.ReservesDisk() {
			t.Errorf("%s adds to a bucket, but reserves no disk space", name)
		}
		if featureVersion := op.properties().featureVersion; featureVersion > feature.Newest {
			t.Errorf("%s needs feature version %d, which this build lacks", name, featureVersion)
		}
		c := &Command{Op: op, Flush: &Flush{}, Metadata: &MetadataBatch{}}
		if r, _ := NewMachine(0).apply(c, nil); errors.Is(r.Err, errNoRule) {
			t.Errorf("%s has no case in Machine.apply", name)
		}
	}
	for op := range operations {
		rows += one(Op(op).known())
	}
	if rows != len(declared) {
		t.Errorf("the table has %d rows for %d operations", rows, len(declared))
	}
}

func TestUnknownOperationsAreRestricted(t *testing.T) {
	for _, op := range []Op{0, 26, 255} {
		c := &Command{Op: op}
		if op.FromClient() || !op.ReservesDisk() || !op.HasQuota() || c.Resendable() || c.validate() == nil {
			t.Errorf("operation %d is unknown, but skips a check", op)
		}
	}
}

// The expected bytes are those of release 0.3.
func TestFieldsThatShareATag(t *testing.T) {
	for _, test := range []struct {
		command Command
		encoded []byte
	}{
		{Command{Op: OpRetain, Position: 7}, []byte{6, 13, 7, 0}},
		{Command{Op: OpCopy, Position: 7}, []byte{24, 13, 7, 0}},
		{Command{Op: OpTrim, Position: 7, Automatic: true}, []byte{19, 13, 7, 22, 0}},
		{Command{Op: OpUpgrade, FeatureVersion: 1}, []byte{17, 13, 1, 0}},
		{Command{Op: OpUpgrade, FeatureVersion: 2}, []byte{17, 50, 2, 0}},
		{Command{Op: OpBucket, BucketEpoch: 7}, []byte{22, 13, 7, 0}},
		{Command{Op: OpSplit, AllSlots: true}, []byte{14, 22, 0}},
		{Command{Op: OpExpire, SkipGrace: true}, []byte{5, 22, 0}},
	} {
		if got := AppendCommand(nil, &test.command); !bytes.Equal(got, test.encoded) {
			t.Errorf("operation %d is encoded as %v, want %v", test.command.Op, got, test.encoded)
		}
		if got, err := DecodeCommand(test.encoded); err != nil || !reflect.DeepEqual(got, test.command) {
			t.Errorf("%v is decoded as %+v, %v", test.encoded, got, err)
		}
	}
}
