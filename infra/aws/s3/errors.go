package s3

import (
	"context"
	"errors"
	"fmt"

	"github.com/aws/smithy-go"

	"ursula/core/objstore"
)

// Codes of S3's answers.
const (
	noSuchKey      = "NoSuchKey"
	preconditioned = "PreconditionFailed"
	conflicting    = "ConditionalRequestConflict"
	outOfRange     = "InvalidRange"
)

// advice names what to do about an answer that only an operator can change.
var advice = map[string]string{
	"AccessDenied": "check the credentials and the policies; " +
		"without the permission s3:ListBucket, S3 says this of a missing object, too",
	"NoSuchBucket":                 "create the bucket, or correct its name",
	"PermanentRedirect":            "the bucket is in another region: set --s3-region",
	"AuthorizationHeaderMalformed": "the bucket is in another region: set --s3-region",
	"InvalidAccessKeyId":           "check the credentials",
	"SignatureDoesNotMatch":        "check the credentials",
	"RequestTimeTooSkewed":         "correct the clock of this machine",
}

// code is what the store says about a request that failed, "" if it did not answer.
func code(err error) string {
	var answer smithy.APIError
	if errors.As(err, &answer) {
		return answer.ErrorCode()
	}
	return ""
}

// failed puts an error of the SDK into the port's terms.
func failed(ctx context.Context, op, key string, err error) error {
	if ctx.Err() != nil {
		return fmt.Errorf("%s %s: %w", op, key, ctx.Err())
	}
	switch code := code(err); code {
	case noSuchKey:
		return fmt.Errorf("%s %s: %w", op, key, objstore.ErrNotFound)
	case preconditioned, conflicting:
		return fmt.Errorf("%s %s: %w", op, key, objstore.ErrConflict)
	default:
		if hint := advice[code]; hint != "" {
			return fmt.Errorf("%s %s: %w: %s: %w", op, key, objstore.ErrUnavailable, hint, err)
		}
		return fmt.Errorf("%s %s: %w: %w", op, key, objstore.ErrUnavailable, err)
	}
}

// check refuses a call before it reaches the store.
func check(ctx context.Context, key string) error {
	if err := ctx.Err(); err != nil {
		return err
	}
	return objstore.CheckKey(key)
}
