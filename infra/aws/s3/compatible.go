package s3

import (
	"context"
	"crypto/md5"
	"encoding/base64"
	"errors"
	"fmt"
	"math/rand/v2"
	"net/http"
	"slices"
	"time"

	"github.com/aws/aws-sdk-go-v2/aws"
	"github.com/aws/aws-sdk-go-v2/service/s3"
	"github.com/aws/smithy-go/middleware"
	smithyhttp "github.com/aws/smithy-go/transport/http"

	"ursula/core/base/backoff"
	"ursula/core/base/pacer"
	"ursula/core/objstore"
)

// signWithoutAcceptEncoding sets "Accept-Encoding: identity" after the request is signed.
// Google Cloud Storage rewrites the header before it verifies the signature.
func signWithoutAcceptEncoding(stack *middleware.Stack) error {
	setHeader, err := stack.Finalize.Remove("DisableAcceptEncodingGzip")
	if err != nil {
		return err
	}
	return stack.Finalize.Add(setHeader, middleware.After)
}

// contentMD5 returns the upload checksum that stores without aws-chunked understand.
func contentMD5(job *pacer.Job, parts [][]byte) *string {
	sum := md5.New()
	for _, part := range parts {
		for piece := range slices.Chunk(part, 64<<10) {
			job.Yield()
			sum.Write(piece)
		}
	}
	return aws.String(base64.StdEncoding.EncodeToString(sum.Sum(nil)))
}

const (
	// keyInterval is the minimum time between two writes of one key at R2 and Google Cloud Storage.
	keyInterval = time.Second
	// maxThrottledAttempts is how often a write is sent while the store answers 429.
	maxThrottledAttempts = 5
)

// retryThrottled repeats a write that the store rejects with 429. Such a write had no effect, so
// this is safe for conditional writes, too. Random pauses separate writers of the same key.
func retryThrottled(ctx context.Context, write func() error) error {
	for attempt := 1; ; attempt++ {
		err := write()
		if status(err) != http.StatusTooManyRequests || attempt == maxThrottledAttempts {
			return err
		}
		if backoff.Sleep(ctx, keyInterval+rand.N(time.Duration(attempt)*keyInterval/4)) != nil {
			return err
		}
	}
}

// status returns the HTTP status of a failed request, or 0 if there was no response.
func status(err error) int {
	if response, ok := errors.AsType[*smithyhttp.ResponseError](err); ok {
		return response.HTTPStatusCode()
	}
	return 0
}

// unsupported reports whether the store rejects the form of a request. Missing permissions
// and buckets do not count: an operator can fix them while the server runs.
func unsupported(err error) bool {
	switch code(err) {
	case "NotImplemented", "InvalidArgument", "InvalidRequest", "UnsupportedArgument", "UnsupportedHeader":
		return true
	}
	return status(err) == http.StatusNotImplemented
}

// missingFeature names the feature for which the store probably rejected an upload as unsupported.
func missingFeature(in *s3.PutObjectInput) error {
	switch conditional := in.IfMatch != nil || in.IfNoneMatch != nil; {
	case conditional && in.SSEKMSKeyId != nil:
		return fmt.Errorf("%w (or it does not support --s3-kms-key)", objstore.ErrUnconditional)
	case conditional:
		return objstore.ErrUnconditional
	}
	return fmt.Errorf("%w: it rejects uploads", objstore.ErrIncompatible)
}
