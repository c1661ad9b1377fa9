// Package keys has the secrets of subscriptions: the Ed25519 keys that sign webhook requests, and
// the secret of the tokens for callbacks and claims.
//
// They are in one record of the cluster, so that all nodes use the same, also after a restart. The
// first use creates them by compare-and-set. Every request reads the record, so a change applies
// everywhere when its commit returns.
//
// The record has the keys of the built-in bucket. Those of other buckets are derived from them, and
// are not stored.
//
// The record can list retired public keys, which stay published while a request that they
// signed may still be verified. The server has no operation that rotates the signing key.
//
// The package knows only the ids of subscriptions, inside tokens.
package keys

import (
	"cmp"
	"context"
	"crypto"
	"crypto/ed25519"
	"crypto/hmac"
	"crypto/rand"
	"crypto/sha256"
	"encoding/base64"
	"encoding/json"
	"errors"
	"fmt"
	"strconv"
	"time"

	"github.com/go-jose/go-jose/v4"

	"ursula/core/base/formats"
	"ursula/core/stream"
)

// ErrRecord means that the record cannot be read.
var ErrRecord = errors.New("unreadable key record")

// setVersion is the version of the record's format, documented in
// docs/internals/formats/subscription.md.
const setVersion = 1

// keySet is everything that the record holds.
type keySet struct {
	Version int       `json:"v"`
	Secret  []byte    `json:"secret"` // secret that authenticates tokens
	Seed    []byte    `json:"seed"`   // seed of the current signing key
	Retired []retired `json:"retired,omitempty"`
}

// retired is a key that no longer signs.
type retired struct {
	Public ed25519.PublicKey `json:"public"`
	Until  int64             `json:"until"` // Unix seconds; published before it
}

func newSet(secret, seed []byte) keySet {
	return keySet{Version: setVersion, Secret: secret, Seed: seed}
}

func decode(record []byte) (keySet, error) {
	var s keySet
	err := json.Unmarshal(record, &s)
	if err = cmp.Or(formats.Check("it", s.Version, setVersion), err); err != nil {
		return s, fmt.Errorf("%w: %w", ErrRecord, err)
	}
	if s.Version != setVersion || len(s.Seed) != ed25519.SeedSize || len(s.Secret) < ed25519.SeedSize {
		return s, fmt.Errorf("%w: version %d", ErrRecord, s.Version)
	}
	return s, nil
}

func (s keySet) encode() ([]byte, error) { return json.Marshal(s) }

// derive returns the keys with a label. They reveal neither s nor the keys with other labels.
func (s keySet) derive(label string) keySet {
	from := func(key []byte) []byte {
		mac := hmac.New(sha256.New, key)
		mac.Write([]byte(label))
		return mac.Sum(nil)
	}
	return newSet(from(s.Secret), from(s.Seed))
}

func (s keySet) private() ed25519.PrivateKey { return ed25519.NewKeyFromSeed(s.Seed) }

func (s keySet) public() ed25519.PublicKey { return s.private().Public().(ed25519.PublicKey) }

// published returns the public keys that receivers may need at now, the one in force first.
func (s keySet) published(now time.Time) jose.JSONWebKeySet {
	set := jose.JSONWebKeySet{Keys: []jose.JSONWebKey{webKey(s.public())}}
	for _, old := range s.Retired {
		if old.Until > now.Unix() {
			set.Keys = append(set.Keys, webKey(old.Public))
		}
	}
	return set
}

func webKey(public ed25519.PublicKey) jose.JSONWebKey {
	return jose.JSONWebKey{Key: public, KeyID: keyID(public), Algorithm: string(jose.EdDSA), Use: "sig"}
}

// keyID names a key by its RFC 7638 thumbprint, so that the name says nothing but the key and never
// changes.
func keyID(public ed25519.PublicKey) string {
	thumbprint, err := (&jose.JSONWebKey{Key: public}).Thumbprint(crypto.SHA256)
	if err != nil {
		panic("keys: an Ed25519 key always has a thumbprint: " + err.Error())
	}
	return "ds_" + base64.RawURLEncoding.EncodeToString(thumbprint)
}

// Home is the routing key of the record that holds the keys, and Key its name.
const (
	Home = "__ds/keys"
	Key  = "__ds/keys"
)

// Metadata is the part of the cluster's records that keys need.
type Metadata interface {
	// Get returns a record and its version; version 0 means that there is none.
	Get(ctx context.Context, home, key string) (value []byte, version uint64, err error)
	// Commit applies a batch, or returns an error that wraps stream.ErrMetadataConflict and changes
	// nothing.
	Commit(ctx context.Context, home string, batch stream.MetadataBatch) error
}

// Ring gives access to the keys. It may be used concurrently.
type Ring struct {
	metadata Metadata
	label    string // derivation label of a bucket's keys; "" for the built-in bucket
	record   []byte // the record as Read has found it
	version  uint64 // its version; 0 if each use reads it
}

// NewRing returns a ring over metadata entries. It reads nothing yet.
func NewRing(metadata Metadata) *Ring { return &Ring{metadata: metadata} }

// Of returns the ring of the bucket that has this name and was created at this time, in Unix
// milliseconds. Its tokens and signatures are invalid in every other bucket, also in a later one of
// the same name.
func (r *Ring) Of(bucket string, created int64) *Ring {
	of := *r
	of.label = ""
	if bucket != stream.DefaultBucket {
		of.label = "bucket " + bucket + " " + strconv.FormatInt(created, 10)
	}
	return &of
}

// Read reads the keys ahead of their use, and creates them if there are none. The ring that it
// returns does not read them again, so it is for one request.
func (r *Ring) Read(ctx context.Context) (_ *Ring, err error) {
	read := *r
	for read.version == 0 {
		if read.record, read.version, err = r.metadata.Get(ctx, Home, Key); err != nil {
			return nil, fmt.Errorf("keys: read: %w", err)
		}
		if read.version == 0 {
			err = r.commit(ctx, newSet(newSeed(), newSeed()), 0)
		}
		if err != nil && !errors.Is(err, stream.ErrMetadataConflict) {
			return nil, err
		}
	}
	return &read, nil
}

// load returns the keys. It creates them if there are none.
func (r *Ring) load(ctx context.Context) (keySet, uint64, error) {
	r, err := r.Read(ctx)
	if err != nil {
		return keySet{}, 0, err
	}
	set, err := decode(r.record)
	if r.label != "" {
		set = set.derive(r.label)
	}
	return set, r.version, err
}

func (r *Ring) commit(ctx context.Context, set keySet, version uint64) error {
	record, err := set.encode()
	if err != nil {
		return fmt.Errorf("keys: encode: %w", err)
	}
	err = r.metadata.Commit(ctx, Home, stream.MetadataBatch{
		Checks: []stream.MetadataCheck{{Key: Key, Version: version}},
		Sets:   []stream.MetadataSet{{Key: Key, Value: record}},
	})
	if err != nil {
		return fmt.Errorf("keys: write: %w", err)
	}
	return nil
}

// newSeed returns 32 random bytes: a key's seed, or a secret.
func newSeed() []byte {
	seed := make([]byte, ed25519.SeedSize)
	rand.Read(seed) // never fails: the runtime aborts instead
	return seed
}

// Signature returns the value of the Webhook-Signature header for a request body that is sent at
// now: the current key signs "<Unix seconds>.<body>".
func (r *Ring) Signature(ctx context.Context, now time.Time, body []byte) (string, error) {
	set, _, err := r.load(ctx)
	if err != nil {
		return "", err
	}
	timestamp := strconv.FormatInt(now.Unix(), 10)
	message := append([]byte(timestamp+"."), body...)
	signature := base64.RawURLEncoding.EncodeToString(ed25519.Sign(set.private(), message))
	return "t=" + timestamp + ",kid=" + keyID(set.public()) + ",ed25519=" + signature, nil
}

// KeyID returns the name of the current key.
func (r *Ring) KeyID(ctx context.Context) (string, error) {
	set, _, err := r.load(ctx)
	if err != nil {
		return "", err
	}
	return keyID(set.public()), nil
}

// Public returns the keys that receivers may need at now, as the JSON Web Key Set that they fetch.
func (r *Ring) Public(ctx context.Context, now time.Time) (jose.JSONWebKeySet, error) {
	set, _, err := r.load(ctx)
	if err != nil {
		return jose.JSONWebKeySet{}, err
	}
	return set.published(now), nil
}
