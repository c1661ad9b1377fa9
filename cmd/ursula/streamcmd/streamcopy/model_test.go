package streamcopy

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"math/rand/v2"
	"net/http"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"ursula/integration/lib/testtier"
)

// modelMaxBody is the destination's limit, which some appends exceed.
const modelMaxBody = 200

// model changes a source and a destination at random, between and during the requests of a copy,
// and knows what the copy may do and what it has to achieve. Every message is unique, so each one
// shows where it came from.
type model struct {
	t         *testing.T
	random    *rand.Rand
	from, to  *site
	names     []string
	listed    []string // nil for a prefix
	mayDelete bool
	log       []string

	run    *run
	kill   context.CancelFunc
	racing bool // the servers change during passes
	faulty bool // requests fail
	down   map[*site]int

	// impostor answers at the source's address.
	impostor func(*http.Request, func() *http.Response) (*http.Response, error)
	// regressed is set if the source's usage has decreased.
	regressed bool

	serial    int
	history   map[string][]string // all messages of each source, also trimmed ones
	follows   map[[2]string]bool  // pairs of messages that have been neighbours in a source
	copies    map[string]*copyFacts
	backups   map[*site]modelBackup
	overtaken map[string]bool // the source has been trimmed without a snapshot
	token     *regexp.Regexp
}

// copyFacts is what has happened since a destination was created.
type copyFacts struct {
	made      bool // the copy created the destination
	known     bool // the current run got the response to the creation
	tampered  bool // somebody else has changed it
	replaced  bool // the source was deleted or restored
	restarted bool // the copy was killed
}

type modelBackup struct {
	state   []byte
	history map[string][]string
	copies  map[string]copyFacts
}

func TestAgainstAModel(t *testing.T) {
	testtier.Slow(t)
	for seed := range testtier.Seeds(200) {
		t.Run(fmt.Sprint(seed), func(t *testing.T) { newModel(t, seed).play() })
	}
}

func newModel(t *testing.T, seed uint64) *model {
	m := &model{
		t: t, random: rand.New(rand.NewPCG(seed, 10)), from: newSite(t, "source", 0), to: newSite(t, "destination", modelMaxBody),
		names: []string{"s/a", "s/ab", "s/c"}, mayDelete: seed%2 == 1, down: make(map[*site]int),
		history: make(map[string][]string), follows: make(map[[2]string]bool), copies: make(map[string]*copyFacts),
		backups: make(map[*site]modelBackup), overtaken: make(map[string]bool), token: regexp.MustCompile(`<[A-Z]+x*>|0`),
	}
	m.from.release = []release{current, current, release03, other}[m.random.IntN(4)]
	if m.chance(8) {
		m.to.release = other
	}
	if m.chance(3) {
		m.listed = []string{"a", "ab", "c"}
	}
	m.from.around = func(r *http.Request, serve func() *http.Response) (*http.Response, error) {
		if r.Method != "GET" && r.Method != "HEAD" && !strings.Contains(r.URL.Path, "__ds/subscriptions") {
			m.failf("the copy sent %s %s to the source", r.Method, r.URL)
		}
		if m.impostor != nil {
			return m.impostor(r, serve)
		}
		return m.disturb(m.from, r, serve)
	}
	m.to.around = func(r *http.Request, serve func() *http.Response) (*http.Response, error) {
		var made *copyFacts
		response, err := m.disturb(m.to, r, func() (response *http.Response) {
			response, made = m.supervise(r, serve)
			return response
		})
		if made != nil && err == nil && response.StatusCode == http.StatusCreated {
			made.known = true
		}
		return response, err
	}
	return m
}

func (m *model) chance(oneIn int) bool { return m.random.IntN(oneIn) == 0 }

func (m *model) logf(format string, args ...any) { m.log = append(m.log, fmt.Sprintf(format, args...)) }

// failf may be called by a worker.
func (m *model) failf(format string, args ...any) {
	if !m.t.Failed() {
		m.t.Errorf("%s\nreleases %d to %d, delete %v, list %v\n%s\n%s", fmt.Sprintf(format, args...), m.from.release, m.to.release, m.mayDelete,
			m.listed, strings.Join(m.log, "\n"), &m.run.messages)
	}
}

func (m *model) play() {
	ctx := m.start()
	for range 6 {
		m.changeSource()
	}
	for range 25 {
		m.racing, m.faulty = m.chance(2), m.chance(2)
		for range m.random.IntN(4) {
			m.change()
		}
		m.logf("pass")
		m.run.passes(ctx, 1)
		if m.chance(8) {
			m.impersonate(ctx)
		}
		m.checkOrder()
		if ctx.Err() != nil {
			ctx = m.start()
		} else if m.chance(10) {
			m.racing = false
			m.cutOver(ctx)
			ctx = m.start()
		}
	}
	m.racing, m.faulty = false, false
	clear(m.down)
	for _, name := range m.names {
		m.from.hide(name, false)
		m.to.hide(name, false)
	}
	m.logf("calm")
	m.run.passes(ctx, checkEvery+len(m.names))
	m.checkProgress()
	m.cutOver(ctx)
	m.kill()
}

// impersonate makes passes while something else answers for the source. They must leave the data of
// all copies as it is.
func (m *model) impersonate(ctx context.Context) {
	m.racing = false
	defer func() { m.impostor = nil }()
	switch n := m.random.IntN(4); {
	case n < 2:
		status := []int{http.StatusOK, http.StatusGone}[n]
		m.logf("a page with status %d replaces the source", status)
		m.impostor = func(*http.Request, func() *http.Response) (*http.Response, error) { return page(status), nil }
	case n == 2:
		m.logf("the source's address leads to the destination")
		m.impostor = func(r *http.Request, _ func() *http.Response) (*http.Response, error) { return m.to.RoundTrip(r) }
	case len(m.from.hidden) > 0: // it would deny its usage, and be trusted
		return
	default:
		m.logf("the source runs without its data")
		m.regressed = true
		defer m.from.use(m.from.rebuild())
	}
	data := func() (all []string) {
		for _, name := range m.names {
			all = append(all, strings.Join(m.messages(m.to.retained(name)), ""))
		}
		return all
	}
	before := data()
	m.run.passes(ctx, 2)
	if after := data(); !slices.Equal(before, after) {
		m.failf("the copies have changed from %q to %q", before, after)
	}
	for _, name := range m.names {
		m.replace(name) // as far as the copy can tell
	}
}

// start begins a new run.
func (m *model) start() (ctx context.Context) {
	if m.run != nil {
		m.kill()
		m.logf("restart after:\n%s", &m.run.messages)
	}
	for _, c := range m.copies {
		c.known, c.restarted = false, true
	}
	m.run = newRun(m.from, m.to, m.mayDelete, m.listed...)
	ctx, m.kill = context.WithCancel(m.t.Context())
	return ctx
}

// disturb serves a request of the copy, or fails it.
func (m *model) disturb(s *site, r *http.Request, serve func() *http.Response) (*http.Response, error) {
	if m.racing && m.chance(8) {
		m.change()
	}
	if m.down[s] > 0 {
		m.down[s]--
		return nil, errors.New("connection refused")
	}
	if !m.faulty {
		return serve(), nil
	}
	switch n := m.random.IntN(150); {
	case n < 6:
		return refusal([]int{429, 500, 503}[n%3], "unavailable"), nil
	case n < 8 && r.URL.Path != "/v1": // a source that denies its usage from the start is trusted
		return refusal([]int{401, 403}[n%2], "not-allowed"), nil
	case n < 16:
		serve()
		return nil, errors.New("the response was lost")
	case n < 18:
		m.down[s] = m.random.IntN(20)
	case n == 19:
		return page(http.StatusOK), nil
	case n == 20 && s == m.from && r.Method == "HEAD":
		return page(http.StatusGone), nil
	case n == 18 && m.racing:
		m.kill()
		serve()
		return nil, context.Canceled
	}
	return serve(), nil
}

// supervise checks a request to the destination that destroys something. It returns the facts of a
// stream that it creates.
func (m *model) supervise(r *http.Request, serve func() *http.Response) (_ *http.Response, made *copyFacts) {
	_, name, _ := strings.Cut(strings.TrimPrefix(r.URL.Path, "/v1/stream/__ds/"), "/")
	part := strings.Contains(r.URL.Path, "__ds/")
	if !part {
		name = strings.TrimPrefix(r.URL.Path, "/v1/stream/")
	}
	if r.Method == "GET" || r.Method == "HEAD" {
		return serve(), nil
	}
	before := m.messages(m.to.retained(name))
	response := serve()
	if response.StatusCode/100 != 2 {
		return response, nil
	}
	m.logf("  copy: %s %s %d", r.Method, r.URL.RequestURI(), response.StatusCode)
	c := m.copies[name]
	switch {
	case response.StatusCode == http.StatusCreated:
		// The source may have been replaced since it was inspected.
		m.copies[name] = &copyFacts{made: true, replaced: m.racing}
		return response, m.copies[name]
	case r.Method == "DELETE":
		if !m.mayDelete || !c.made || slices.ContainsFunc(before, isForeign) && m.to.release != other {
			m.failf("%s was deleted with %v: %+v", name, before, c)
		}
		if head := m.from.try("HEAD", name, ""); head.ok() && !c.replaced && !isTrimmed(head) && head.header.Get("Stream-Snapshot-Offset") == "" {
			m.failf("%s was deleted, although its source is the same", name)
		}
		delete(m.copies, name)
	case strings.Contains(r.URL.Path, "__ds/retention/"):
		lost := before[:len(before)-len(m.messages(m.to.retained(name)))]
		complete := len(before) > 0 && m.follows[[2]string{"", before[0]}] && !slices.Contains(before, "0")
		if complete && (!m.mayDelete || !c.made) || slices.ContainsFunc(lost, isForeign) {
			m.failf("%s lost %v of %v", name, lost, before)
		}
	}
	return response, nil
}

func isForeign(message string) bool { return strings.HasPrefix(message, "<Z") }

func isTrimmed(head reply) bool {
	return !strings.HasPrefix(head.header.Get("Stream-Retained-Offset"), "0000000000000000_")
}

func (m *model) messages(data string) []string { return m.token.FindAllString(data, -1) }

// message returns a new message, and the body that appends it.
func (m *model) message(prefix, contentType string, padding int) (message, body string) {
	m.serial++
	message = fmt.Sprintf("<%s%c%c%s>", prefix, 'A'+m.serial/25%25, 'A'+m.serial%25, strings.Repeat("x", padding))
	if contentType == asJSON {
		return message, `"` + message + `"`
	}
	return message, message
}

func (m *model) change() {
	if m.chance(10) {
		m.changeDestination()
	} else {
		m.changeSource()
	}
}

func (m *model) changeSource() {
	name := m.names[m.random.IntN(len(m.names))]
	head := m.from.try("HEAD", name, "")
	if !head.ok() {
		m.createSource(name)
		return
	}
	contentType, extended := head.header.Get("Content-Type"), m.from.release != other
	switch n := m.random.IntN(100); {
	case n < 50:
		m.appendTo(name, contentType)
	case n < 53:
		m.logf("close %s", name)
		m.from.do("POST", name, "", "Stream-Closed", "true")
	case n < 58:
		m.logf("delete %s", name)
		m.from.do("DELETE", name, "")
		if m.replace(name); m.chance(2) {
			m.createSource(name)
		}
	case n < 60:
		m.logf("an hour passes")
		m.from.elapsed.Add(int64(time.Hour))
		for _, name := range m.names {
			if !m.from.try("HEAD", name, "").ok() {
				m.replace(name)
			}
		}
	case n < 64:
		hidden := m.chance(3)
		m.logf("hide %s: %v", name, hidden)
		m.from.hide(name, hidden)
	case n < 68:
		m.backUpOrRestore(m.from)
	case !extended:
	case n < 74:
		m.serial++
		m.logf("attributes of %s", name)
		m.from.do("PUT", "__ds/attrs/"+name, []string{"{}", fmt.Sprintf(`{"title":"%d"}`, m.serial)}[min(m.random.IntN(4), 1)], "Content-Type", asJSON)
	case n < 88:
		m.serial++
		m.logf("snapshot of %s: %d", name, m.from.try("PUT", "__ds/snapshot/"+name+"?offset="+head.next(), fmt.Sprint("state", m.serial)).status)
		if m.chance(2) {
			m.logf("trim %s: %d", name, m.from.try("PUT", "__ds/retention/"+name+"?offset="+head.next(), "").status)
		}
	case head.header.Get("Stream-Snapshot-Offset") != "":
		m.logf("trim %s", name)
		m.from.do("PUT", "__ds/retention/"+name+"?offset="+head.header.Get("Stream-Snapshot-Offset"), "")
	case n < 92:
		m.logf("retention of %s", name)
		m.from.retain(name, head.next())
		m.overtaken[name] = true
	}
}

func (m *model) replace(name string) {
	if c := m.copies[name]; c != nil {
		c.replaced = true
	}
}

func (m *model) createSource(name string) {
	contentType := []string{asJSON, asText, asBytes}[m.random.IntN(3)]
	headers, history := []string{"Content-Type", contentType}, []string(nil)
	switch parent := m.names[m.random.IntN(len(m.names))]; m.random.IntN(8) {
	case 0:
		headers = append(headers, "Stream-TTL", "1800")
	case 1:
		headers = append(headers, "Stream-Expires-At", m.from.store.Now().Add(90*time.Minute).UTC().Format(time.RFC3339))
	case 2, 3:
		if m.from.try("HEAD", parent, "").ok() {
			headers, history = []string{"Stream-Forked-From", "/v1/stream/" + parent}, slices.Clone(m.history[parent])
			m.overtaken[name] = m.overtaken[name] || m.overtaken[parent]
		}
	}
	r := m.from.try("PUT", name, "", headers...)
	if m.logf("create %s %v: %d", name, headers, r.status); r.ok() {
		m.replace(name)
		m.history[name] = history
	}
}

func (m *model) appendTo(name, contentType string) {
	padding := m.random.IntN(60)
	if contentType == asText && m.chance(4) {
		padding += 2 * modelMaxBody
	}
	message, body := m.message("", contentType, padding)
	if m.from.try("POST", name, body, "Content-Type", contentType).ok() {
		m.logf("append %.3s to %s", message, name)
		history := append([]string{""}, m.history[name]...)
		m.follows[[2]string{history[len(history)-1], message}] = true
		m.history[name] = append(history[1:], message)
	}
}

func (m *model) changeDestination() {
	name := m.names[m.random.IntN(len(m.names))]
	head := m.to.try("HEAD", name, "")
	switch n := m.random.IntN(10); {
	case m.to.release == other && m.racing:
		// Without conditions, a copy cannot exclude other writers.
	case !head.ok():
		_, body := m.message("Z", asText, 0)
		if m.logf("somebody creates the destination %s", name); m.to.try("PUT", name, body[:len(body)*(n%2)], "Content-Type", asText).ok() {
			// The copy may be creating it, too.
			m.copies[name] = &copyFacts{tampered: true, made: n%2 == 0 && m.racing}
		}
	case n < 2:
		m.logf("somebody appends to the destination %s", name)
		_, body := m.message("Z", head.header.Get("Content-Type"), 0)
		m.to.try("POST", name, body, "Content-Type", head.header.Get("Content-Type"))
		m.copies[name].tampered = true
	case n < 5:
		m.logf("somebody deletes the destination %s", name)
		m.to.do("DELETE", name, "")
		delete(m.copies, name)
	case n < 7:
		m.logf("hide the destination %s: %v", name, n == 5)
		m.to.hide(name, n == 5)
	case m.to.release != other:
		m.backUpOrRestore(m.to)
	}
}

func (m *model) backUpOrRestore(s *site) {
	b, found := m.backups[s]
	if !found || m.chance(3) {
		m.logf("back up the %s", s.host)
		b = modelBackup{s.backup(), maps.Clone(m.history), make(map[string]copyFacts)}
		for name, c := range m.copies {
			b.copies[name] = copyFacts{made: c.made, tampered: c.tampered, replaced: true, restarted: true}
		}
		m.backups[s] = b
		return
	}
	m.logf("restore the %s", s.host)
	s.restore(b.state)
	if s == m.from {
		m.history, m.regressed = maps.Clone(b.history), true
		for _, name := range m.names {
			m.replace(name)
		}
		return
	}
	clear(m.copies)
	for name, c := range b.copies {
		m.copies[name] = &c
	}
}

// checkOrder checks that no destination has lost, repeated or reordered a message, except at a
// filler.
func (m *model) checkOrder() {
	for _, name := range m.names {
		got := m.messages(m.to.retained(name))
		// The offsets of other servers hide a recreation until the last pass.
		for i := 1; i < len(got) && m.from.release != other; i++ {
			if pair := [2]string{got[i-1], got[i]}; !m.follows[pair] && pair[0] != "0" && pair[1] != "0" && !isForeign(pair[1]) {
				m.failf("%s has %v", name, got)
			}
		}
	}
}

// difference returns how a client can tell a destination from its source, or nothing.
func (m *model) difference(name string) string {
	from, to := m.from.try("HEAD", name, ""), m.to.try("HEAD", name, "")
	if !from.ok() || !to.ok() {
		if from.ok() != to.ok() {
			return fmt.Sprintf("HEAD gets %d, and %d on the source", to.status, from.status)
		}
		return ""
	}
	headers := []string{"Content-Type", "Stream-Closed"}
	if from.header.Get("Stream-Ttl")+from.header.Get("Stream-Expires-At") != "" {
		headers = append(headers, "Stream-Ttl", "Stream-Expires-At")
	}
	for _, header := range headers {
		if from.header.Get(header) != to.header.Get(header) {
			return fmt.Sprintf("%s is %q, and %q on the source", header, to.header.Get(header), from.header.Get(header))
		}
	}
	got, history := m.messages(m.to.retained(name)), m.history[name]
	if len(got) > len(history) || !slices.Equal(got, history[len(history)-len(got):]) || len(got) < len(m.messages(m.from.retained(name))) {
		return fmt.Sprintf("it has %v of %v", got, history)
	}
	if len(got) < len(history) && m.to.try("GET", name, "").ok() && !m.from.try("GET", name, "").ok() {
		return fmt.Sprintf("it serves %v as if that was all of %v", got, history)
	}
	if m.from.release == other || m.to.release == other {
		return ""
	}
	if got, want := m.to.do("GET", "__ds/attrs/"+name, "").body, m.from.do("GET", "__ds/attrs/"+name, "").body; got != want && (want != "{}" || m.copies[name].known) {
		return fmt.Sprintf("its attributes are %s, want %s", got, want)
	}
	gotParts, wantParts := m.to.bootstrap(name), m.from.bootstrap(name)
	if from.header.Get("Content-Type") == asText || m.from.release == release03 || m.copies[name].replaced {
		// Appends may be split or joined.
		gotParts, wantParts = strings.ReplaceAll(gotParts, "|", ""), strings.ReplaceAll(wantParts, "|", "")
	}
	if gotParts != wantParts && (from.header.Get("Stream-Snapshot-Offset") != "" || !isTrimmed(from) && to.header.Get("Stream-Snapshot-Offset") == "") {
		return fmt.Sprintf("its bootstrap is %s, want %s", gotParts, wantParts)
	}
	return ""
}

// checkProgress checks that following alone has brought every stream up to date, unless something
// stands in the way.
func (m *model) checkProgress() {
	for _, name := range m.names {
		c, head := m.copies[name], m.from.try("HEAD", name, "")
		switch {
		case c != nil && (c.tampered || c.replaced && (!m.mayDelete || !c.known || m.from.release == other || m.to.release == other)):
		case m.regressed && c != nil && c.replaced && strings.Contains(m.run.messages.String(), lostItsData):
		case m.overtaken[name] && (!m.mayDelete || c != nil && !c.known):
		case head.ok() && isTrimmed(head) && m.to.release == other:
		case c != nil && c.restarted && strings.Contains(m.run.messages.String(), "may not be the source's"):
			// The run was killed between two checkpoints.
		case strings.Contains(m.run.messages.String(), name+": the data was copied, but not") && (c.restarted || !m.mayDelete):
		default:
			if difference := m.difference(name); difference != "" {
				m.failf("%s has not caught up: %s", name, difference)
			}
		}
	}
}

// cutOver makes the last pass, and checks what it reports.
func (m *model) cutOver(ctx context.Context) {
	err := m.run.cutOver(ctx)
	m.logf("cut-over: %v", err)
	for _, name := range m.names {
		path, exists := "/v1/stream/"+name, m.from.try("HEAD", name, "").ok()
		copied, difference := strings.Contains(m.run.out.String(), path+"\t"), m.difference(name)
		c := m.copies[name]
		switch {
		case copied && (difference != "" || !exists):
			m.failf("%s is reported as copied, but %s", name, difference)
		case err == nil && exists && !copied:
			m.failf("the run succeeded without %s", name)
		case err == nil && !exists && c != nil && c.known:
			m.failf("the run succeeded, but %s outlives its source", name)
		case c != nil && c.known && !copied && !strings.Contains(m.run.messages.String(), "  not copied: "+path+"\n"):
			m.failf("%s has dropped out unreported", name)
		}
	}
}
