// Package awsconfig loads the AWS SDK's default configuration, so that every problem with the
// credentials appears in the error of a request. The SDK's own log is discarded.
package awsconfig

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"sync"

	"github.com/aws/aws-sdk-go-v2/aws"
	"github.com/aws/aws-sdk-go-v2/config"
	"github.com/aws/smithy-go"
	"github.com/aws/smithy-go/logging"
	"github.com/aws/smithy-go/middleware"
)

// Load returns the configuration of the environment. An empty region is that of the environment
// too. Load sends no request.
func Load(ctx context.Context, region string) (aws.Config, error) {
	settings, err := config.LoadDefaultConfig(ctx, config.WithRegion(region), config.WithLogger(logging.Nop{}))
	if err != nil {
		return aws.Config{}, err
	}
	cache, ok := settings.Credentials.(*aws.CredentialsCache)
	if !ok {
		return aws.Config{}, fmt.Errorf("the SDK's credentials are a %T, not a cache", settings.Credentials)
	}
	p := &provider{CredentialsCache: cache}
	settings.Credentials = p
	settings.APIOptions = append(settings.APIOptions, func(stack *middleware.Stack) error {
		return stack.Initialize.Add(middleware.InitializeMiddlewareFunc("ExplainExpiry", p.explainExpiry), middleware.Before)
	})
	return settings, nil
}

// provider remembers why a refresh of the credentials has failed. The cache only logs that, and
// keeps returning the old credentials, also after their expiry.
//
// It embeds the cache, because the SDK looks for the method InvalidateCredentials when a service
// refuses credentials as expired.
type provider struct {
	*aws.CredentialsCache

	mu      sync.Mutex
	keyID   string // of the credentials that Retrieve has returned last
	failure string // the cache's last warning since then
}

// Retrieve implements aws.CredentialsProvider.
func (p *provider) Retrieve(ctx context.Context) (aws.Credentials, error) {
	found, err := p.CredentialsCache.Retrieve(middleware.SetLogger(ctx, logging.LoggerFunc(p.recordWarning)))
	if err != nil {
		return found, fmt.Errorf("there are no credentials: set AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY, "+
			"or give this machine a role: %w", err)
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	if found.AccessKeyID != p.keyID {
		p.keyID, p.failure = found.AccessKeyID, ""
	}
	return found, nil
}

func (p *provider) recordWarning(class logging.Classification, format string, args ...any) {
	if class == logging.Warn {
		p.mu.Lock()
		defer p.mu.Unlock()
		p.failure = fmt.Sprintf(format, args...)
	}
}

// explainExpiry adds the cause to the error of a request whose credentials have expired.
func (p *provider) explainExpiry(ctx context.Context, in middleware.InitializeInput, next middleware.InitializeHandler) (middleware.InitializeOutput, middleware.Metadata, error) {
	out, metadata, err := next.HandleInitialize(ctx, in)
	if refusal, ok := errors.AsType[smithy.APIError](err); ok && strings.HasPrefix(refusal.ErrorCode(), "ExpiredToken") {
		p.mu.Lock()
		defer p.mu.Unlock()
		if p.failure != "" {
			err = fmt.Errorf("%w (%s)", err, p.failure)
		}
	}
	return out, metadata, err
}
