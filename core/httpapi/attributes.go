package httpapi

import (
	"bytes"
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"maps"
	"net/http"
	"slices"

	"ursula/core/httpapi/access"
	"ursula/core/store"
	"ursula/core/stream"
)

var errAttributes = errors.New("invalid attributes")

// attributeHandler reads and replaces the attributes of streams.
type attributeHandler struct {
	auth    authorizer
	writer  store.Writer
	present store.Reader
	bodies  *bodyPool
}

func (h *attributeHandler) serve(w http.ResponseWriter, r *http.Request, t target) error {
	switch r.Method {
	case http.MethodGet, http.MethodHead:
		return h.auth.grantedRead(w, r, &t, func(w http.ResponseWriter) error { return h.get(w, r, t) })
	case http.MethodPut:
		// Attributes are set at creation, so changing them also needs the permission to create.
		return h.auth.granted(r, access.Create, &t, func() error { return h.put(w, r, t) })
	}
	return notAllowed(w, "GET, HEAD, PUT, OPTIONS")
}

func (h *attributeHandler) get(w http.ResponseWriter, r *http.Request, t target) error {
	info, err := h.present.Head(r.Context(), t.name)
	if err != nil {
		return err
	}
	match, err := headerTags(r.Header, hIfMatch)
	if err != nil {
		return err
	}
	head, tag := w.Header(), stream.AttributesTag(info.CurrentIncarnation(), info.Attributes)
	setETag(head, tag)
	if err := info.CheckAttributes(&stream.Condition{Match: match}); err != nil {
		return err
	}
	head["Cache-Control"] = noStore
	advertiseRecords(head, &info)
	if matches(r.Header[hIfNoneMatch], tag) {
		w.WriteHeader(http.StatusNotModified)
		return nil
	}
	setContentType(head, "application/json")
	_, _ = io.WriteString(w, cmp.Or(info.Attributes, "{}"))
	return nil
}

func (h *attributeHandler) put(w http.ResponseWriter, r *http.Request, t target) error {
	contentType, err := parseContentType(r.Header)
	if err == nil && !stream.IsJSON(contentType) {
		err = fmt.Errorf("%w: they need Content-Type: application/json, not %q", errAttributes, contentType)
	}
	if err != nil {
		return err
	}
	condition, err := attributesCondition(r.Header)
	if err != nil {
		return err
	}
	b := h.bodies.newBody(t.client)
	defer b.release(true)
	if err := b.read(r, stream.MaxAttributes); errors.Is(err, errBodyTooLong) {
		return errLongAttributes
	} else if err != nil {
		return err
	}
	if err := b.decodeText(r.Context(), errAttributes); err != nil {
		return err
	}
	c := stream.Command{Op: stream.OpAttributes, Name: t.name, If: condition}
	if c.Attributes, err = parseAttributes(b.data); err != nil {
		return err
	}
	result, err := h.writer.Change(r.Context(), &c)
	if errors.Is(err, stream.ErrPrecondition) && result.Info != nil {
		setETag(w.Header(), stream.AttributesTag(result.Info.CurrentIncarnation(), result.Info.Attributes))
	}
	if err != nil {
		return err
	}
	if result.Info != nil {
		setETag(w.Header(), stream.AttributesTag(result.Info.CurrentIncarnation(), string(c.Attributes)))
	}
	w.WriteHeader(http.StatusNoContent)
	return nil
}

var errLongAttributes = fmt.Errorf("%w: longer than %d bytes", errAttributes, stream.MaxAttributes)

// knownAttributes are the fields that a stream's attributes may have.
type knownAttributes struct {
	Title    *string        `json:"title,omitempty"`
	Metadata map[string]any `json:"metadata,omitempty"`
}

// parseAttributes returns a normalized copy of a JSON text, with sorted keys and without white
// space. It returns nil if all fields are empty.
func parseAttributes(text []byte) ([]byte, error) {
	if len(text) > stream.MaxAttributes {
		return nil, errLongAttributes
	}
	// FrameJSON is stricter than encoding/json, e.g. on nesting depth.
	if _, err := stream.FrameJSON(nil, text, true); err != nil {
		return nil, fmt.Errorf("%w: %v", errAttributes, err)
	}
	known, err := decodeAttributes(text)
	if err != nil {
		return nil, err
	}
	if known.Title == nil && len(known.Metadata) == 0 {
		return nil, nil
	}
	var normal bytes.Buffer
	e := json.NewEncoder(&normal)
	e.SetEscapeHTML(false)
	if err := e.Encode(known); err != nil {
		return nil, fmt.Errorf("%w: %v", errAttributes, err)
	}
	if normal.Len()-1 > stream.MaxAttributes {
		return nil, errLongAttributes
	}
	return bytes.TrimSuffix(normal.Bytes(), []byte("\n")), nil
}

var errAttributesForm = fmt.Errorf(`%w: an object is expected, with a string "title" and an object "metadata", both optional`, errAttributes)

func decodeAttributes(text []byte) (known knownAttributes, err error) {
	// This is not a struct, whose field names would match in any case, e.g. "Title".
	var fields map[string]json.RawMessage
	if err = decode(text, &fields); err != nil || fields == nil {
		return known, errAttributesForm
	}
	for _, name := range slices.Sorted(maps.Keys(fields)) {
		switch name {
		case "title":
			err = decode(fields[name], &known.Title)
		case "metadata":
			err = decode(fields[name], &known.Metadata)
		default:
			return known, fmt.Errorf(`%w: unknown field %.80q; fields other than "title" belong in the object "metadata"`, errAttributes, name)
		}
		if err != nil {
			return known, errAttributesForm
		}
	}
	return known, nil
}

// decode unmarshals JSON without converting numbers to floats.
func decode(text []byte, value any) error {
	d := json.NewDecoder(bytes.NewReader(text))
	d.UseNumber()
	return d.Decode(value)
}
