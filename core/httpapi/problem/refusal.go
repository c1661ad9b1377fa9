package problem

import (
	"encoding/json"
	"errors"
	"net/http"
)

// Refusal describes an error response for logs and metrics.
type Refusal struct {
	Status int
	Code   string
	Cause  error // may include details that the response omits; nil if unknown
}

// Observer is an http.ResponseWriter that is notified of error responses.
type Observer interface{ Refused(Refusal) }

// Report passes a refusal to the first Observer among w and the writers that it wraps. Write and
// WriteError call it.
func Report(w http.ResponseWriter, refusal Refusal) {
	for {
		switch next := w.(type) {
		case Observer:
			next.Refused(refusal)
			return
		case interface{ Unwrap() http.ResponseWriter }:
			w = next.Unwrap()
		default:
			return
		}
	}
}

// Relayed describes an error response that another server has written. Code is empty unless body is
// a problem document.
func Relayed(status int, body []byte) Refusal {
	var document struct{ Code, Detail string }
	if json.Unmarshal(body, &document) != nil {
		return Refusal{Status: status}
	}
	return Refusal{status, document.Code, errors.New(document.Detail)}
}
