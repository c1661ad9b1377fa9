package agent

import (
	"bytes"
	"context"
	"reflect"
	"testing"

	"ursula/core/objstore"
	"ursula/core/objstore/dirstore"
	"ursula/core/objstore/objstoretest"
	"ursula/core/storage/vfs/faultfs"
)

func TestADamagedResponseIsNotWrittenBack(t *testing.T) {
	store, err := dirstore.Open(dirstore.Options{FS: faultfs.New(), Dir: "/store"})
	if err != nil {
		t.Fatal(err)
	}
	defer store.Close()
	const id = "0123456789abcdef0123456789abcdef"
	want := Record{Identity: ClusterIdentity{Node: "1", Disk: id, Cluster: id}, Overrides: id, Replaced: []string{id}}
	if err := (objects{store}).write(t.Context(), recordKey, "", want); err != nil {
		t.Fatal(err)
	}
	update := objects{&objstoretest.Noisy{Conditional: store, Flips: 1}}.updateRecord(t.Context(), func(*Record) error { return nil })
	var got Record
	if _, err := (objects{store}).read(t.Context(), recordKey, &got); err != nil || !reflect.DeepEqual(got, want) {
		t.Errorf("the stored record is %+v (%v), and the update returned %v", got, err, update)
	}
}

// flippedIdentity flips one bit of the cluster id in the nth response for identity.json.
type flippedIdentity struct {
	objstore.Conditional
	n int
}

func (s *flippedIdentity) Read(ctx context.Context, key string, limit int64) ([]byte, objstore.Version, error) {
	text, version, err := s.Conditional.Read(ctx, key, limit)
	if key == identityKey {
		if s.n--; s.n == 0 {
			text = bytes.Replace(text, []byte(`"one"`), []byte(`"ond"`), 1)
		}
	}
	return text, version, err
}

func TestADamagedIdentityIsNotRecorded(t *testing.T) {
	for n := range 6 {
		s := newLostSite(t, startingNode(t))
		s.options.Bucket = &flippedIdentity{s.bucket, n}
		err := s.recover()
		v := settled()
		v.Identity, v.Record = s.identity()
		v.Directory, _ = s.Describe()
		v.Process = Down
		if step := Decide(v); err != nil || step.Do != Bootstrap {
			t.Errorf("response %d: the recovery returned %v, and overrides %q; the agent's step is %+v", n, err, v.Record.Overrides, step)
		}
	}
}
