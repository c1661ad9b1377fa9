package server

import (
	"context"
	"errors"
	"os"
	"path/filepath"
	"testing"

	"ursula/cmd/ursula/config"
	"ursula/core/cold/coldobject/coldobjecttest"
	"ursula/integration/lib/harness"
)

// A new cluster compresses by default. Its members verify, copy and read each other's compressed
// objects.
func TestANewClusterCompressesColdObjects(t *testing.T) {
	t.Parallel()
	for _, mode := range []config.ColdCompress{config.Default().Cold.Compress, config.ColdCompressOff} {
		t.Run(string(mode), func(t *testing.T) {
			configs := trio(t, func() config.Config {
				k := smallHot(plain(t))
				k.Cold.Compress = mode
				return k
			})
			servers, all := run(t, configs...), make(written)
			for _, s := range servers {
				if err := s.asMember().Members.Await(t.Context()); err != nil {
					t.Fatal(err)
				}
			}
			all.appendTo(t, clientOf(servers[0]))
			var object []byte
			harness.Await(t, func(context.Context) (err error) {
				files, _ := filepath.Glob(filepath.Join(configs[0].Data, "cold", "*", "*.cold"))
				if len(files) == 0 {
					return errors.New("nothing is flushed")
				}
				object, err = os.ReadFile(files[0])
				return err
			})
			if got := coldobjecttest.Compressed(object); got != (mode != config.ColdCompressOff) {
				t.Errorf("compressed: %v", got)
			}
			all.checkOn(t, "after the flush", servers)
		})
	}
}
