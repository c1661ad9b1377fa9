package memory

import (
	"bytes"
	"encoding/base64"
	"encoding/binary"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"strings"

	"ursula/integration/lib/testtier"
	"ursula/integration/lib/wire"
)

// cases returns the cases of each operation. A case prepares a site, and returns the requests to
// send. The limits are those of docs/reference/limits.md.
func cases() map[string][]func(*site) pressure {
	return map[string][]func(*site) pressure{
		"createStream":      {createWithAttributes, createWithBodies, createForks, createForPatterns},
		"appendToStream":    {appendAsProducers, appendBodies, announce},
		"readStream":        {readLarge("offset=-1"), readLarge("offset=-1&live=sse"), readLarge("record=0&record_view=envelope")},
		"describeStream":    {onEachStream(200)},
		"deleteStream":      {onEachStream(204)},
		"appendBatch":       {appendBatches},
		"appendTogether":    {appendTogether},
		"readAttributes":    {onEachStream(200)},
		"replaceAttributes": {replaceAttributes},

		"publishSnapshot":         {publishSnapshots},
		"publishSnapshotAtRecord": {publishSnapshots},
		"readSnapshot":            {onSnapshot(200)},
		"findSnapshot":            {onSnapshot(307)},
		"deleteSnapshot":          {onSnapshot(409)},
		"trimStream":              {onSnapshot(204)},
		"trimStreamAtRecord":      {onSnapshot(204)},
		"bootstrapStream":         {onSnapshot(200)},

		"createSubscription":     {subscribeByPattern, subscribeToDeepPaths, subscribeByDeepPatterns},
		"describeSubscription":   {onSubscription(200, "")},
		"deleteSubscription":     {onSubscription(204, "")},
		"addSubscribedStreams":   {addStreams},
		"removeSubscribedStream": {onSubscription(204, "")},
		"claimWake":              {onSubscription(200, fmt.Sprintf(`{"worker":%q}`, padded("w", 256)))},
		"acknowledgeWake":        {reportOnClaim(200)},
		"releaseWake":            {reportOnClaim(204)},
		"acknowledgeWebhook":     {reportOnWebhook},
		"listSubscriptions":      {listSubscriptions},
		"readWebhookKeys":        {plain("")},

		"createBucket":           {createBuckets},
		"describeBucket":         {onEachBucket(200, "", "")},
		"configureBucket":        {onEachBucket(200, "", settings())},
		"deleteBucket":           {onEachBucket(204, "purge=true", "")},
		"listBuckets":            {onEachBucket(200, "", "")},
		"describeBuiltInBucket":  {plain("")},
		"configureBuiltInBucket": {plain(settings())},
		"listStreams":            {listStreams(""), listStreams("attrs=true"), listStreams("attrs=true&live=sse")},
		"followStreams":          {followStreams},
		"describeServer":         {plain("")},
	}
}

// manyStreams is the number of streams that are listed or subscribed to.
func manyStreams() int { return testtier.Scale(1000, 3000) }

// message returns a JSON string of a length.
func message(length int) []byte { return []byte(`"` + padded("", length-2) + `"`) }

func attributes() string { return `{"title":` + string(message(16<<10-10)) + `}` }

func settings() string {
	return `{"ttl_seconds":9007199254740,"keep_days":100000,"max_streams":1000000,"max_bytes":9007199254740991` + strings.Repeat(" ", 3900) + `}`
}

func encode(document any) []byte {
	text, _ := json.Marshal(document) // maps, slices and strings always encode
	return text
}

func expect(status int, r func(i int) request) pressure { return pressure{status, r} }

// createStreams creates streams with one message each, and returns their tails.
func (s *site) createStreams(count int, fields ...wire.Field) []string {
	tails := make([]string, count)
	each(count, func(i int) { tails[i] = s.do(http.MethodPut, s.root()+s.name(i), []byte("1"), fields...).Next() })
	return tails
}

func withAttributes() wire.Field { return wire.Field{Name: "Stream-Attrs", Value: attributes()} }

func plain(body string) func(*site) pressure {
	return func(*site) pressure { return expect(200, func(int) request { return request{body: []byte(body)} }) }
}

func createWithAttributes(s *site) pressure {
	return expect(201, func(i int) request {
		return request{path: s.name(i), body: []byte("1"), header: []wire.Field{
			withAttributes(), wire.Type(padded(fmt.Sprint("text/", i), 256)),
			{Name: "Stream-Identity", Value: padded(fmt.Sprint(i), 64)}, {Name: "Stream-TTL", Value: "9007199254740"},
		}}
	})
}

func createWithBodies(s *site) pressure {
	body := message(maxBody)
	return expect(201, func(i int) request { return request{path: s.name(i), body: body} })
}

func createForks(s *site) pressure {
	s.do(http.MethodPut, s.root()+s.name(-1), message(maxBody))
	return expect(201, func(i int) request {
		return request{path: s.name(i), header: []wire.Field{{Name: "Stream-Forked-From", Value: s.root() + s.name(-1)}, withAttributes()}}
	})
}

// createForPatterns creates streams for which many subscriptions need a link each.
func createForPatterns(s *site) pressure {
	each(300, func(i int) { s.subscribe(i, pullWake(map[string]any{"pattern": "*"})) })
	return expect(201, func(i int) request { return request{path: s.name(i), body: []byte("1")} })
}

func appendAsProducers(s *site) pressure {
	s.createStreams(1)
	return expect(200, func(i int) request {
		return request{path: s.name(0), body: []byte("1"), header: wire.Producer(padded(fmt.Sprint(i), 256), 1<<53-1, 0)}
	})
}

func appendBodies(s *site) pressure {
	s.createStreams(s.clients)
	body := []byte("[" + strings.Repeat(string(message(62))+",", maxBody/63-1) + "1]")
	return expect(204, func(i int) request { return request{path: s.name(i % s.clients), body: body} })
}

func announce(s *site) pressure {
	s.createStreams(1)
	body := message(64 << 10)
	return expect(204, func(i int) request {
		return request{path: s.name(0), query: "awareness=" + padded(fmt.Sprint(i), 64), body: body}
	})
}

func readLarge(query string) func(*site) pressure {
	return func(s *site) pressure {
		s.do(http.MethodPut, s.root()+s.name(0), message(maxBody))
		return expect(200, func(int) request { return request{path: s.name(0), query: query} })
	}
}

func onEachStream(status int) func(*site) pressure {
	return func(s *site) pressure {
		s.createStreams(s.clients*repeats(), withAttributes())
		return expect(status, func(i int) request { return request{path: s.name(i)} })
	}
}

func appendBatches(s *site) pressure {
	s.createStreams(s.clients)
	one := message(maxBody/512 - 4)
	body := bytes.Repeat(append(binary.BigEndian.AppendUint32(nil, uint32(len(one))), one...), 512)
	return expect(200, func(i int) request { return request{path: s.name(i % s.clients), body: body} })
}

func appendTogether(s *site) pressure {
	operations := make([]any, 64)
	payload := base64.StdEncoding.EncodeToString(message(maxBody / 64 * 2 / 3))
	each(len(operations), func(i int) {
		name := padded(fmt.Sprint(i), s.nameBytes-len("key/"))
		s.do(http.MethodPut, s.root()+"key/"+name, nil)
		operations[i] = map[string]any{"stream": name, "content_type": "application/json", "payload_base64": payload}
	})
	body := encode(map[string]any{"operations": operations})
	return expect(200, func(int) request { return request{path: "key", body: body} })
}

func replaceAttributes(s *site) pressure {
	s.createStreams(s.clients * repeats())
	return expect(204, func(i int) request { return request{path: s.name(i), body: []byte(attributes())} })
}

// at returns a request about the end of a stream's first message, in the way that the site's URL
// takes it.
func (s *site) at(i int, offset string, body []byte) request {
	r := request{path: s.name(i), offset: offset, body: body}
	switch {
	case strings.HasSuffix(s.template, "/snapshot") && s.method == http.MethodPut, strings.HasSuffix(s.template, "/retention"):
		r.query = "record=1"
	case strings.Contains(s.template, "/snapshot/{path}"), strings.Contains(s.template, "/retention/{path}"):
		r.query = "offset=" + offset
	}
	return r
}

func publishSnapshots(s *site) pressure {
	tails, body := s.createStreams(s.clients), message(maxBody)
	return expect(204, func(i int) request { return s.at(i%s.clients, tails[i%s.clients], body) })
}

func onSnapshot(status int) func(*site) pressure {
	return func(s *site) pressure {
		offset := s.createStreams(1)[0]
		s.do(http.MethodPut, s.root()+"__ds/snapshot/"+s.name(0)+"?offset="+offset, message(maxBody))
		s.do(http.MethodPost, s.root()+s.name(0), message(maxBody/4))
		return expect(status, func(int) request { return s.at(0, offset, nil) })
	}
}

func subscriptionID(i int) string { return padded(fmt.Sprint(i), 128) }

func pullWake(config map[string]any) []byte {
	config["type"], config["wake_stream"], config["description"] = "pull-wake", "wakes/all", padded("", 4096)
	config["lease_ttl_ms"] = 600_000
	return encode(config)
}

func (s *site) subscription(i int) string {
	return s.root() + "__ds/subscriptions/" + subscriptionID(i)
}

func (s *site) subscribe(i int, config []byte) { s.do(http.MethodPut, s.subscription(i), config) }

func subscribeByPattern(s *site) pressure {
	s.createStreams(manyStreams())
	body := pullWake(map[string]any{"pattern": "*"})
	return expect(201, func(i int) request { return request{id: subscriptionID(i), body: body} })
}

// deepPaths returns as many paths as a request may have, each with as many segments as possible.
func deepPaths(i int) []string {
	paths := make([]string, 1000)
	for j := range paths {
		paths[j] = fmt.Sprintf("%d-%d%s", i, j, strings.Repeat([]string{"/a", "/*"}[j%2], 505))
	}
	return paths
}

func subscribeToDeepPaths(*site) pressure {
	body := pullWake(map[string]any{"streams": deepPaths(0)})
	return expect(201, func(i int) request { return request{id: subscriptionID(i), body: body} })
}

func subscribeByDeepPatterns(*site) pressure {
	return expect(201, func(i int) request {
		return request{id: subscriptionID(i), body: pullWake(map[string]any{"pattern": fmt.Sprint(i, strings.Repeat("/*", 505))})}
	})
}

func addStreams(s *site) pressure {
	each(s.clients, func(i int) { s.subscribe(i, pullWake(map[string]any{"streams": []string{"first"}})) })
	body := encode(map[string]any{"streams": deepPaths(0)})
	return expect(204, func(i int) request { return request{id: subscriptionID(i % s.clients), body: body} })
}

// withWork creates a subscription to many streams, and gives it work.
func (s *site) withWork(config []byte) {
	s.do(http.MethodPut, s.root()+"wakes/all", nil)
	s.createStreams(manyStreams())
	s.subscribe(0, config)
	s.do(http.MethodPost, s.root()+s.name(0), []byte("2"))
}

func onSubscription(status int, body string) func(*site) pressure {
	return func(s *site) pressure {
		s.withWork(pullWake(map[string]any{"pattern": "*"}))
		return expect(status, func(i int) request { return request{id: subscriptionID(0), path: s.name(i), body: []byte(body)} })
	}
}

// report returns the request that acknowledges all streams of a claim or a webhook request. The
// fields of later documents replace those of earlier ones.
func (s *site) report(documents ...[]byte) func(int) request {
	var lease struct {
		WakeID        string `json:"wake_id"`
		Generation    int
		Token         string
		CallbackToken string `json:"callback_token"`
		Streams       []struct {
			Path string
			Tail string `json:"tail_offset"`
		}
	}
	for _, document := range documents {
		if err := json.Unmarshal(document, &lease); err != nil {
			s.t.Fatal(err)
		}
	}
	if strings.HasSuffix(s.template, "/release") { // its body has at most 1 MiB
		lease.Streams = lease.Streams[:900]
	}
	var acks []any
	for _, stream := range lease.Streams {
		acks = append(acks, map[string]string{"stream": stream.Path, "offset": stream.Tail})
	}
	r := request{
		id: subscriptionID(0), header: []wire.Field{{Name: "Authorization", Value: "Bearer " + lease.Token + lease.CallbackToken}},
		body: encode(map[string]any{"wake_id": lease.WakeID, "generation": lease.Generation, "acks": acks}),
	}
	return func(int) request { return r }
}

func reportOnClaim(status int) func(*site) pressure {
	return func(s *site) pressure {
		s.withWork(pullWake(map[string]any{"pattern": "*"}))
		return expect(status, s.report(s.do(http.MethodPost, s.subscription(0)+"/claim", []byte(`{"worker":"w"}`)).Body))
	}
}

func reportOnWebhook(s *site) pressure {
	wakes := make(chan []byte, 1)
	endpoint := httptest.NewServer(http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) {
		body, _ := io.ReadAll(r.Body)
		select {
		case wakes <- body:
		default:
		}
	}))
	s.t.Cleanup(endpoint.Close)
	s.withWork(encode(map[string]any{
		"type": "webhook", "pattern": "*", "lease_ttl_ms": 600_000, "webhook": map[string]string{"url": padded(endpoint.URL+"/", 2048)},
	}))
	s.until("the webhook was called", func() bool { return len(wakes) > 0 })
	// The request has only the pending stream, but a callback may acknowledge every stream at its
	// cursor.
	links := strings.ReplaceAll(string(s.do(http.MethodGet, s.subscription(0), nil).Body), "acked_offset", "tail_offset")
	return expect(200, s.report(<-wakes, []byte(links)))
}

func listSubscriptions(s *site) pressure {
	each(1000, func(i int) {
		s.subscribe(i, encode(map[string]any{"type": "pull-wake", "pattern": s.name(i), "wake_stream": s.name(-1)}))
	})
	return plain("")(s)
}

func bucketName(i int) string { return padded(fmt.Sprint(i), 64) }

func createBuckets(*site) pressure {
	return expect(201, func(i int) request { return request{bucket: bucketName(i), body: []byte(settings())} })
}

func onEachBucket(status int, query, body string) func(*site) pressure {
	return func(s *site) pressure {
		each(s.clients*repeats(), func(i int) { s.do(http.MethodPut, "/"+bucketName(i), []byte(settings())) })
		return expect(status, func(i int) request { return request{bucket: bucketName(i), query: query, body: []byte(body)} })
	}
}

func listStreams(query string) func(*site) pressure {
	return func(s *site) pressure {
		if query == "" {
			s.createStreams(manyStreams())
		} else {
			s.createStreams(manyStreams()/10, withAttributes())
		}
		return expect(200, func(int) request { return request{query: query} })
	}
}

func followStreams(s *site) pressure {
	s.do(http.MethodPut, s.root()+s.name(0), message(maxBody))
	streams := make([]any, 4*mib/(s.nameBytes+20))
	for i := range streams {
		streams[i] = map[string]string{"stream_id": s.name(i)}
	}
	body := encode(map[string]any{"streams": streams})
	return expect(200, func(int) request { return request{query: "live=sse", body: body} })
}
