package objstore_test

import (
	"context"
	"errors"
	"testing"

	"ursula/core/objstore"
	"ursula/core/objstore/dirstore"
	"ursula/core/storage/vfs/faultfs"
)

// careless is a store that ignores whether there is an object.
type careless struct{ objstore.Conditional }

func (c careless) Create(ctx context.Context, key string, parts ...[]byte) (objstore.Version, error) {
	return "", c.Put(ctx, key, parts...)
}

// forgetful is a store that ignores the version of what is to be replaced.
type forgetful struct{ objstore.Conditional }

func (f forgetful) Replace(ctx context.Context, key string, _ objstore.Version, parts ...[]byte) (objstore.Version, error) {
	return "", f.Put(ctx, key, parts...)
}

func TestCheckConditions(t *testing.T) {
	honest, err := dirstore.Open(dirstore.Options{FS: faultfs.New(), Dir: "store"})
	if err != nil {
		t.Fatal(err)
	}
	defer honest.Close()
	for _, row := range []struct {
		store objstore.Conditional
		want  error
	}{{honest, nil}, {careless{honest}, objstore.ErrUnconditional}, {forgetful{honest}, objstore.ErrUnconditional}} {
		if err := objstore.CheckConditions(t.Context(), row.store); !errors.Is(err, row.want) {
			t.Errorf("%T: %v", row.store, err)
		}
	}
	for object, err := range honest.List(t.Context(), "") {
		t.Errorf("the check leaves %v, %v", object, err)
	}
}
