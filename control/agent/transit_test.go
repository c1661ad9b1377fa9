package agent

import (
	"reflect"
	"testing"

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
