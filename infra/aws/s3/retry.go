package s3

import (
	"math/rand/v2"
	"time"

	"github.com/aws/aws-sdk-go-v2/aws"
	"github.com/aws/aws-sdk-go-v2/aws/ratelimit"
	"github.com/aws/aws-sdk-go-v2/aws/retry"
	"github.com/aws/aws-sdk-go-v2/service/s3"

	"ursula/core/base/backoff"
)

const (
	maxAttempts = 3
	firstPause  = 100 * time.Millisecond
	// maxRetries is how many retries are sent in a row of failures, those of all requests
	// together. Each success allows another one.
	maxRetries = 5
)

// refusals retries what the store has refused: an internal error, or too many requests.
// Nothing of such a request is under way any more. That is not known after a lost
// connection or a silence, and the caller has waited long enough.
func refusals() aws.Retryer {
	return retry.NewStandard(func(o *retry.StandardOptions) {
		o.MaxAttempts, o.Backoff = maxAttempts, retry.BackoffDelayerFunc(pause)
		o.Retryables = []retry.IsErrorRetryable{
			retry.RetryableHTTPStatusCode{Codes: retry.DefaultRetryableHTTPStatusCodes},
			retry.RetryableErrorCode{Codes: retry.DefaultThrottleErrorCodes},
		}
		o.RateLimiter = ratelimit.NewTokenRateLimit(maxRetries)
		o.RetryCost, o.RetryTimeoutCost, o.ThrottlingRetryCost, o.NoRetryIncrement = 1, 1, 1, 1
	})
}

func pause(failures int, _ error) (time.Duration, error) {
	return backoff.Jitter(backoff.Schedule{First: firstPause}.Pause(failures), rand.Float64()), nil
}

// once sends a request one time only.
func once(o *s3.Options) { o.Retryer = aws.NopRetryer{} }
