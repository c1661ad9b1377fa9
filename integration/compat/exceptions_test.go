package compat

// exceptions returns the tests of releases that fail with the current source. A reason must be one
// that docs/reference/stability.md allows.
func exceptions() []exception {
	const (
		compressSSE = "URSULA_COMPRESS_SSE=true"
		wantsGzip   = "it requires SSE with gzip, which is opt-in because it breaks relays that work with 0.5"
	)
	compressedEvents := []string{"compressed events arrive at once, and the death of the server is a normal end"}
	return []exception{
		// release, group, test, failing cases, symptom, setting with which it passes, reason
		{"0.6", "clients", "TestProgramsGetCompressedEventsAtOnce/curl", nil, hangs, compressSSE, wantsGzip},
		{"0.6", "clients", "TestProgramsGetCompressedEventsAtOnce/python", nil, "KeyError: 'Content-Encoding'", compressSSE, wantsGzip},
		{"0.6", "clients", "TestEngines/chromium/http2/pages", compressedEvents, "expected: 'gzip'", compressSSE, wantsGzip},
		{"0.6", "clients", "TestEngines/firefox/http2/pages", compressedEvents, "expected: 'gzip'", compressSSE, wantsGzip},
		{"0.6", "clients", "TestEngines/webkit/http2/pages", compressedEvents, "expected: 'gzip'", compressSSE, wantsGzip},
	}
}
