package s3

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"net/http"
	"strings"
	"time"

	"github.com/aws/aws-sdk-go-v2/aws"
	"github.com/aws/aws-sdk-go-v2/aws/ratelimit"
	"github.com/aws/aws-sdk-go-v2/aws/retry"
	"github.com/aws/aws-sdk-go-v2/service/s3"
	"github.com/aws/smithy-go"

	"ursula/core/base/backoff"
	"ursula/core/objstore"
)

// S3 error codes.
const (
	noSuchKey          = "NoSuchKey"
	noSuchVersion      = "NoSuchVersion"
	preconditionFailed = "PreconditionFailed"
	conflicting        = "ConditionalRequestConflict"
	notRestored        = "InvalidObjectState"
	outOfRange         = "InvalidRange"
	timedOut           = "RequestTimeout" // the body came too slowly (status 400)
)

// advice has hints for errors that only an operator can fix.
var advice = map[string]string{
	"AccessDenied": "check the credentials and the policies; " +
		"without the permission s3:ListBucket, S3 says this of a missing object, too",
	noSuchVersion:                  "the version has expired since it was listed: choose a later time",
	"NoSuchBucket":                 "create the bucket, or correct its name",
	"PermanentRedirect":            "the bucket is in another region: set --s3-region, and check --s3-endpoint",
	"AuthorizationHeaderMalformed": "the bucket is in another region: set --s3-region, and check --s3-endpoint",
	"InvalidAccessKeyId":           "check the credentials",
	"SignatureDoesNotMatch":        "check the credentials",
	"RequestTimeTooSkewed":         "correct the clock of this machine",
}

// code returns the S3 error code of err, or "" if the store did not answer.
func code(err error) string {
	if answer, ok := errors.AsType[smithy.APIError](err); ok {
		return answer.ErrorCode()
	}
	return ""
}

// needs adds the permission that a request needs to an error that denies access.
func needs(permission string, err error) error {
	if code(err) == "AccessDenied" {
		return fmt.Errorf("this request needs %s: %w", permission, err)
	}
	return err
}

// translateError maps an SDK error to the errors of package objstore.
func translateError(ctx context.Context, op, key string, err error) error {
	if ctx.Err() != nil {
		return fmt.Errorf("%s %s: %w", op, key, ctx.Err())
	}
	switch code := code(err); code {
	case noSuchKey:
		return fmt.Errorf("%s %s: %w", op, key, objstore.ErrNotFound)
	case preconditionFailed, conflicting:
		return fmt.Errorf("%s %s: %w", op, key, objstore.ErrConflict)
	case notRestored:
		text := fmt.Sprintf("%v (%s): restore it, and move it to a storage class that needs no restore; "+
			"see docs/operate/lost-objects.md#archived-objects", objstore.ErrArchived, code)
		return fmt.Errorf("%s %s: %w", op, key, &keyError{text, objstore.ErrArchived, objstore.Unavailable(err)})
	default:
		if hint := advice[code]; hint != "" {
			err = fmt.Errorf("%s: %w", hint, err)
		}
		if err = objstore.Unavailable(err); mayConcernOneKey(code) {
			err = &keyError{err.Error(), objstore.ErrRefused, err}
		}
		return fmt.Errorf("%s %s: %w", op, key, err)
	}
}

// mayConcernOneKey reports whether an object's own policy, owner or encryption can cause an error.
// InvalidRequest is the answer for an object that is encrypted with a customer's key.
func mayConcernOneKey(code string) bool {
	return code == "AccessDenied" || code == "InvalidRequest" || code == noSuchVersion ||
		strings.HasPrefix(code, "KMS.") && code != "KMS.ThrottlingException"
}

// keyError is a failure that also matches kind.
type keyError struct {
	text          string
	kind, failure error
}

func (e *keyError) Error() string   { return e.text }
func (e *keyError) Unwrap() []error { return []error{e.kind, e.failure} }

// Temporary reports whether a call that failed is worth repeating: it got no complete response, the
// store got no complete request, or it was overloaded or broken. A refusal, such as of the
// credentials, stays until an operator acts.
func Temporary(err error) bool {
	answer := status(err)
	refused := answer >= http.StatusMultipleChoices && answer < http.StatusInternalServerError &&
		answer != http.StatusRequestTimeout && answer != http.StatusTooManyRequests && code(err) != timedOut
	return errors.Is(err, objstore.ErrUnavailable) && !errors.Is(err, objstore.ErrIncompatible) && !refused
}

func check(ctx context.Context, key string) error {
	if err := ctx.Err(); err != nil {
		return err
	}
	return objstore.CheckKey(key)
}

const (
	maxAttempts = 3
	firstPause  = 100 * time.Millisecond
	// maxRetries is the retry budget that all requests share. Each success refunds one retry.
	maxRetries = 5
)

// newRetryer retries only internal errors and throttling, after which the request is no longer in
// progress. After a lost connection or a timeout it may still be, and the caller has waited long
// enough.
func newRetryer() aws.Retryer {
	return retry.NewStandard(func(o *retry.StandardOptions) {
		o.MaxAttempts, o.Backoff = maxAttempts, retry.BackoffDelayerFunc(pause)
		o.Retryables = []retry.IsErrorRetryable{
			retry.RetryableHTTPStatusCode{Codes: retry.DefaultRetryableHTTPStatusCodes},
			retry.RetryableErrorCode{Codes: retry.DefaultThrottleErrorCodes},
		}
		o.RateLimiter = ratelimit.NewTokenRateLimit(maxRetries)
		o.RetryCost, o.ThrottlingRetryCost, o.NoRetryIncrement = 1, 1, 1
	})
}

func pause(failures int, _ error) (time.Duration, error) {
	return backoff.Jitter(backoff.Schedule{First: firstPause}.Pause(failures), rand.Float64()), nil
}

func noRetry(o *s3.Options) { o.Retryer = aws.NopRetryer{} }
