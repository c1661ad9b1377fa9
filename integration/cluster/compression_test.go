package cluster

import (
	"bytes"
	"context"
	"encoding/binary"
	"fmt"
	"os"
	"path/filepath"
	"testing"

	"github.com/klauspost/compress/zstd"

	"ursula/integration/lib/harness"
	"ursula/integration/lib/s3server"
	"ursula/integration/lib/testtier"
	"ursula/integration/lib/wire"
)

func isCompressed(object []byte) bool {
	return len(object) > 56 && bytes.HasSuffix(object, []byte("ursucold")) && binary.LittleEndian.Uint16(object[4:]) == 3
}

// decompressed returns the data and the index of a compressed cold object, by
// docs/internals/formats/cold-object.md. It returns any other file as it is.
func decompressed(t *testing.T, file []byte) (plain []byte) {
	t.Helper()
	if !isCompressed(file) {
		return file
	}
	decoder, err := zstd.NewReader(nil)
	if err != nil {
		t.Fatal(err)
	}
	defer decoder.Close()
	add := func(frame []byte) {
		if plain, err = decoder.DecodeAll(frame, plain); err != nil {
			t.Fatal(err)
		}
	}
	footer := len(file) - 56
	index := footer - int(binary.LittleEndian.Uint64(file[footer+32:]))
	end := func(block int) int { return block + 8 + int(binary.LittleEndian.Uint16(file[block+6:])) + 1 }
	for block := end(0); block < index; block = end(block) {
		if payload := file[block+8 : end(block)]; file[block+4] == 3 {
			add(payload)
		} else {
			plain = append(plain, payload...)
		}
	}
	add(file[index:footer])
	return plain
}

// TestAnEarlierEdgeReadsAnUpgradedCluster upgrades the members of release 0.2, then the edge, and
// then turns compression on.
func TestAnEarlierEdgeReadsAnUpgradedCluster(t *testing.T) {
	testtier.In(t, testtier.Releases)
	harness.Parallel(t)
	flags := []string{"--groups", "2", "--flush-at", "0.00000001", "--evict-at", "0.00000002"}
	settings := filepath.Join(t.TempDir(), "ursula.toml")
	overwrite(t, settings, nil)
	c := Start(t, Config{Edges: 1, S3: s3server.Start(t), Args: append(flags, "--config", settings), Binary: harness.Release(t, "0.2")})
	edge := c.Edges()[0]
	edge.Kill()
	edge.WithBinary(harness.Release(t, "0.2"))
	edge.Restart()
	// compresses writes a stream, waits until it is in the store, and reads it through the edge.
	compresses := func(name string) (compressed bool) {
		content := bytes.Repeat([]byte(name+" "), 20_000)
		node := wire.NewPatient(c.Node(1).URL())
		reply, err := node.Create(t.Context(), name, nil)
		if err == nil && reply.OK() { // a condition waits for feature version 2
			reply, err = node.Append(t.Context(), name, content, wire.Field{Name: "If-Match", Value: reply.Header.Get("ETag")})
		}
		if err != nil || !reply.OK() {
			t.Fatal(reply, err)
		}
		harness.Await(t, func(context.Context) error {
			files, _ := filepath.Glob(filepath.Join(c.Store.Bucket.Dir, "g*", "*.cold"))
			for _, file := range files {
				if object, _ := os.ReadFile(file); bytes.Contains(decompressed(t, object), content[:100]) {
					compressed = isCompressed(object)
					return nil
				}
			}
			return fmt.Errorf("%s is in no object: %w", name, errNotYet)
		})
		before := edge.Metric("ursula_cold_cache_misses_total")
		harness.Await(t, func(ctx context.Context) error {
			reply, err := wire.NewPatient(edge.URL()).ReadAll(ctx, name)
			if err != nil || !bytes.Equal(reply.Body, content) {
				t.Fatalf("%s has %d bytes of %d: %v, %v", name, len(reply.Body), len(content), reply.Status, err)
			}
			if edge.Metric("ursula_cold_cache_misses_total") == before {
				return fmt.Errorf("the edge has read no cold object: %w", errNotYet)
			}
			return nil
		})
		return compressed
	}
	restartMembers := func() {
		for _, node := range c.Nodes() {
			upgrade(node)
			node.AwaitReady()
		}
	}
	restartMembers()
	if compresses("before") {
		t.Error("an upgraded cluster compresses without being told to")
	}
	upgrade(edge)
	edge.AwaitReady()
	overwrite(t, settings, []byte(`cold-compress = "on"`))
	restartMembers()
	if !compresses("after") {
		t.Error("nothing is compressed with --cold-compress on")
	}
}
