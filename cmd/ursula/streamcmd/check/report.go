package check

import (
	"cmp"
	"encoding/base64"
	"errors"
	"fmt"
	"io"
	"net/url"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"time"

	"ursula/core/client"
)

const (
	maxDetail = 400 // characters of an error that are printed
	minSecret = 6   // shorter values in a query are not taken for secrets
)

// errUnfinished is the result of a step that an interrupt or the check's time limit has cut short.
var errUnfinished = errors.New("not finished")

// result is the outcome of a step.
type result struct {
	name string
	as   headers
	took time.Duration
	err  error
}

// report prints results. Errors may quote the front, which may quote the request.
type report struct {
	out                io.Writer
	secrets            []string // longest first, because one may contain another
	failed, unfinished int
	err                error // error from writing to out
}

func newReport(out io.Writer, u *url.URL, token string) *report {
	secrets := []string{token, u.Query().Get("token")}
	if u.User != nil {
		password, _ := u.User.Password()
		secrets = append(secrets, cmp.Or(password, u.User.Username()), base64.StdEncoding.EncodeToString([]byte(u.User.Username()+":"+password)))
	}
	for _, values := range u.Query() {
		secrets = append(secrets, slices.DeleteFunc(values, func(v string) bool { return len(v) < minSecret })...)
	}
	secrets = slices.DeleteFunc(secrets, func(s string) bool { return s == "" })
	slices.SortFunc(secrets, func(a, b string) int { return len(b) - len(a) })
	return &report{out: out, secrets: secrets}
}

func (r *report) printf(format string, args ...any) {
	_, err := fmt.Fprintf(r.out, format, args...)
	r.err = cmp.Or(r.err, err)
}

// add prints a result, and returns whether it is a pass.
func (r *report) add(s result) bool {
	status, more := "ok", ""
	switch w, warned := errors.AsType[warning](s.err); {
	case warned:
		status, more = "warn", fmt.Sprintf("      %s\n", w)
	case errors.Is(s.err, errUnfinished):
		r.unfinished++
		status = "skip"
	case s.err != nil:
		r.failed++
		status, more = "FAIL", fmt.Sprintf("      %s\n      Likely cause: %s\n", r.clean(describe(s.err)), diagnose(s.err))
	}
	r.printf("%-5s %-15s %-7s %6d ms\n%s", status, s.name, s.as, s.took.Milliseconds(), more)
	return s.err == nil
}

func describe(err error) string {
	if failed, ok := errors.AsType[*url.Error](err); ok {
		return failed.Err.Error()
	}
	// The client's own texts for these have excerpts of the response, in which a truncated secret
	// would not be recognized.
	switch {
	case errors.Is(err, client.ErrUnconfirmed):
		return "the response lacks Stream-Next-Offset or the right Content-Type, or is the front's own page"
	case errors.Is(err, client.ErrProtocol):
		return "the response is malformed"
	}
	return err.Error()
}

// clean returns text as one printable line without secrets or queries.
func (r *report) clean(text string) string {
	for _, secret := range r.secrets {
		text = strings.NewReplacer(secret, "xxxxx", url.QueryEscape(secret), "xxxxx").Replace(text)
	}
	quoted := strconv.Quote(regexp.MustCompile(`\?[^\s"]*[^\s":]`).ReplaceAllString(text, ""))
	return fmt.Sprintf("%.*s", maxDetail, strings.ReplaceAll(quoted[1:len(quoted)-1], `\"`, `"`))
}

func (r *report) verdict() error {
	switch {
	case r.failed > 0:
		return fmt.Errorf("%d of the steps failed", r.failed)
	case r.unfinished > 0:
		return errors.New("the front is too slow to finish the check in time; raise --timeout")
	}
	return r.err
}
