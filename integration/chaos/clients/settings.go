package clients

import (
	"bytes"
	"fmt"
	"net/http"
	"slices"
	"strconv"
	"time"

	"ursula/integration/lib/linear"
	"ursula/integration/lib/wire"
)

const (
	kindDefaultTTL = "creation with the bucket's TTL"
	kindRetention  = "trim by retention"

	// longTTL is in seconds, and outlasts every test. Each TTL of a settingsClient is another
	// number above it.
	longTTL = 1_000_000
	// entrySize is that of an append to a settingsClient's log. keep_bytes is a multiple, so
	// retention has nothing to round.
	entrySize = 100
	// maxLog keeps a settingsClient's log within one page.
	maxLog = 500 * entrySize
	// settingsLag is longer than changed settings take to reach all servers of a healthy cluster.
	settingsLag = 5 * time.Second
	// minBucketAge is the least time for which a settingsClient keeps a bucket. It spans at least
	// one retention pass.
	minBucketAge = 45 * time.Second
)

// settingsClient keeps changing the TTL and the retention of its bucket, creates streams there in
// every way, and appends to one, its log. Each stream must have the TTL that the settings demanded,
// and the settings must justify each trim.
type settingsClient struct {
	application
	names  int // counter for stream names, bucket names and TTLs
	opened time.Time

	versions  []settingsVersion // versions of the bucket's settings, oldest first
	log       []byte
	justified int // the position up to which the log may be trimmed
}

// settingsVersion is one version of the bucket's settings. A value of 0 means unset.
type settingsVersion struct {
	ttl, keep int
	ended     time.Time // when the next change was acknowledged; zero until then
	// late means that an attempt to set this version got no response, so it may still take effect
	// at any time.
	late bool
}

// inForce reports whether the settings may have been the bucket's at some time from t on.
func (s settingsVersion) inForce(t time.Time) bool {
	return s.late || s.ended.IsZero() || !s.ended.Before(t)
}

func (s settingsVersion) patch(keepDays bool) []byte {
	settings := map[string]any{"ttl_seconds": nil, "keep_bytes": nil, "keep_days": nil}
	if s.ttl > 0 {
		settings["ttl_seconds"] = s.ttl
	}
	if s.keep > 0 {
		settings["keep_bytes"] = s.keep
	}
	if keepDays { // this justifies no trim, because no test lasts a day
		settings["keep_days"] = 1
	}
	return encode(settings)
}

func newSettingsClient(p baseClient) *settingsClient {
	s := &settingsClient{baseClient: p}
	s.open()
	return s
}

func (s *settingsClient) next() int {
	s.names++
	return s.names
}

// draw returns random settings, usually with a TTL. During faults a leader may use any earlier
// version, so a missing TTL is detectable only if all versions had one.
func (s *settingsClient) draw() settingsVersion {
	t := settingsVersion{ttl: longTTL + s.next(), keep: []int{0, 1, 3, 10}[s.random.IntN(4)] * entrySize}
	if s.chance(10) {
		t.ttl = 0
	}
	return t
}

// foreign is a stream of the built-in bucket, without a TTL.
func (s *settingsClient) foreign() string { return fmt.Sprint("stewarded/", s.id) }

func (s *settingsClient) open() {
	s.bucket, s.opened = fmt.Sprintf("/steward-%d-%d", s.id, s.next()), time.Now()
	s.versions, s.log, s.justified = []settingsVersion{s.draw()}, nil, 0
	s.begin(string(s.versions[0].patch(false)), func() {
		created := s.expect("", http.StatusCreated, http.StatusOK)
		s.then(http.MethodPut, s.foreign(), line(s.foreign(), 0), func(reply wire.Reply) error {
			if !reply.OK() {
				return errAnswer
			}
			return nil
		})
		s.then(http.MethodPut, s.bucket+"/log", nil, created, wire.TTL(longTTL*time.Second))
	}, s.choose, s.inspect)
}

func (s *settingsClient) choose() {
	uncertain := slices.ContainsFunc(s.versions, func(t settingsVersion) bool { return t.late || t.ttl == 0 })
	switch choice := s.random.IntN(20); {
	case time.Since(s.opened) > minBucketAge && (uncertain || len(s.log) >= maxLog) && s.chance(3):
		s.then(http.MethodHead, s.bucket+"/log", nil, func(reply wire.Reply) error {
			defer s.open()
			return s.checkTrim(reply)
		})
	case choice < 2:
		s.change()
	case choice < 7 && len(s.log) < maxLog:
		for range 1 + s.random.IntN(4) {
			s.append()
		}
	case choice < 10:
		s.inspect()
	default:
		s.createStream()
	}
}

func (s *settingsClient) change() {
	s.versions = append(s.versions, s.draw())
	s.justify()
	last := len(s.versions) - 1
	s.then(http.MethodPatch, s.bucket, s.versions[last].patch(s.chance(3)), func(reply wire.Reply) error {
		s.versions[last-1].ended, s.versions[last].late = time.Now(), s.repeated
		return s.expect("", http.StatusOK)(reply)
	}, wire.Type("application/merge-patch+json"))
}

// justify advances the position up to which the log may be trimmed. Call it before sending an
// append or new settings. Unlike a TTL, retention must not lag: old settings must not trim data
// appended after they were replaced.
func (s *settingsClient) justify() {
	for _, t := range s.versions {
		if t.keep > 0 && (t.late || t.ended.IsZero()) {
			s.justified = max(s.justified, len(s.log)-t.keep)
		}
	}
}

func (s *settingsClient) append() {
	seq, entry := len(s.log)/entrySize, linear.Payload(s.token(), entrySize)
	s.log = append(s.log, entry...)
	s.justify()
	s.then(http.MethodPost, s.bucket+"/log", entry, func(reply wire.Reply) error {
		if !reply.OK() {
			return errAnswer
		}
		return nil
	}, wire.Producer("steward", 0, seq)...)
}

// inspect checks where the log begins, and its bytes from there on.
func (s *settingsClient) inspect() {
	s.then(http.MethodHead, s.bucket+"/log", nil, s.checkTrim)
	s.then(http.MethodGet, s.bucket+"/log?offset=-1", nil, func(reply wire.Reply) error {
		end, err := wire.Position(reply.Next())
		if !reply.OK() || err != nil || end > int64(len(s.log)) || !bytes.HasSuffix(s.log[:end], reply.Body) {
			return fmt.Errorf("%w: these are not the bytes of the log before %s", errAnswer, reply.Next())
		}
		return s.checkStart(int(end) - len(reply.Body))
	})
}

func (s *settingsClient) checkTrim(reply wire.Reply) error {
	start, err := wire.Position(reply.Header.Get("Stream-Retained-Offset"))
	if !reply.OK() || err != nil {
		return errAnswer
	}
	return s.checkStart(int(start))
}

func (s *settingsClient) checkStart(start int) error {
	if start > s.justified {
		return fmt.Errorf("%w: the log begins at %d of %d bytes, but its settings justify only %d: %+v",
			errAnswer, start, len(s.log), s.justified, s.versions)
	}
	if start > 0 {
		s.world.notes.count(kindRetention)
	}
	return nil
}

// createStream creates a stream in a random way, checks its TTL, and deletes it.
func (s *settingsClient) createStream() {
	n := s.next()
	path, own := fmt.Sprint(s.bucket, "/", n), wire.TTL(time.Duration(longTTL+n)*time.Second)
	forkOf := func(source string) wire.Field { return wire.ForkOf(source, "", 0)[0] }
	const buckets = -1
	ways := []struct {
		ttl    int
		path   string
		body   []byte
		fields []wire.Field
	}{
		{buckets, path, nil, nil},
		{buckets, path, line(path, 0), nil},
		{buckets, path, line(path, 0), []wire.Field{asJSON()}},
		{buckets, path, line(path, 0), []wire.Field{wire.Closing()}},
		{buckets, fmt.Sprint(s.bucket, "/key/", n), nil, nil},
		{longTTL + n, path, nil, []wire.Field{own}},
		{0, path, nil, []wire.Field{{Name: "Stream-Expires-At", Value: time.Now().Add(longTTL * time.Second).UTC().Format(time.RFC3339)}}},
		{longTTL, path, nil, []wire.Field{forkOf(s.bucket + "/log")}},
		{longTTL + n, path, nil, []wire.Field{forkOf(s.bucket + "/log"), own}},
		{0, path, nil, []wire.Field{forkOf(s.foreign())}},
	}
	way := ways[s.random.IntN(len(ways))]
	began, settled := time.Now(), s.world.notes.settled()
	s.then(http.MethodPut, way.path, way.body, s.expect("", http.StatusCreated, http.StatusOK), way.fields...)
	s.then(http.MethodHead, way.path, nil, func(reply wire.Reply) error {
		allowed := []int{way.ttl}
		if way.ttl == buckets {
			allowed = s.defaults(began, settled && s.world.notes.settled())
		}
		if got, _ := strconv.Atoi(reply.Header.Get("Stream-TTL")); !reply.OK() || !slices.Contains(allowed, got) {
			return fmt.Errorf("%w: a stream that was created with %v has the TTL %d, want one of %v", errAnswer, way.fields, got, allowed)
		}
		if way.ttl == buckets {
			s.world.notes.count(kindDefaultTTL)
		}
		return nil
	})
	deleted := []int{http.StatusNotFound}
	if way.body != nil { // a brancher may be copying the stream
		deleted = append(deleted, http.StatusGone)
	}
	s.then(http.MethodDelete, way.path, nil, s.expect("", http.StatusNoContent, deleted...))
}

// defaults returns the TTLs that the bucket may have given to a stream whose creation began at some
// time.
func (s *settingsClient) defaults(began time.Time, healthy bool) (ttls []int) {
	for _, t := range s.versions {
		if !healthy || t.inForce(began.Add(-max(settingsLag, s.world.slowest))) {
			ttls = append(ttls, t.ttl)
		}
	}
	return ttls
}
