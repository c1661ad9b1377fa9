package s3

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"strings"
	"sync/atomic"

	"github.com/aws/aws-sdk-go-v2/aws"
	"github.com/aws/aws-sdk-go-v2/service/s3"

	"ursula/core/objstore"
	"ursula/infra/aws/awsconfig"
)

// anyRegion is the signing region for a custom endpoint without a configured region. Such stores
// have only one.
const anyRegion = "us-east-1"

// Options say where the objects are. Bucket is required.
type Options struct {
	Bucket    string
	Prefix    string // names joined by slashes, before every key; "" for none
	Endpoint  string // URL of another store than AWS's
	Region    string // where to look first; "" takes the one of the environment
	KMSKey    string // id or ARN of the key that encrypts new objects; "" leaves it to the bucket
	PathStyle bool   // ENDPOINT/BUCKET/KEY and not BUCKET.ENDPOINT/KEY
}

// Store is an S3 bucket, or what it has under a prefix.
type Store struct {
	reader
	options   Options
	prefix    string // "" or with a slash at its end
	client    *s3.Client
	transport *http.Transport
	region    atomic.Pointer[string] // the bucket's region, as far as it is known
	custom    bool                   // an endpoint is configured, so the store may not be AWS
	etags     atomic.Int32           // the etagForm that the store accepts in If-Match
	// versioned means that a deletion has left a marker; versioning can never be turned off again.
	versioned atomic.Bool
}

var (
	_ objstore.Conditional   = (*Store)(nil)
	_ objstore.VersionKeeper = (*Store)(nil)
)

// Open returns a Store without sending a request.
func Open(ctx context.Context, o Options) (*Store, error) { return open(ctx, o, defaultNetwork()) }

func open(ctx context.Context, o Options, n network) (*Store, error) {
	if o.Bucket == "" {
		return nil, errors.New("s3: the name of the bucket is missing")
	}
	settings, err := awsconfig.Load(ctx, o.Region)
	if err != nil {
		return nil, fmt.Errorf("s3: %w", err)
	}
	if settings.Region == "" {
		if o.Endpoint == "" {
			return nil, errors.New("s3: the region of the bucket is missing: set --s3-region or AWS_REGION")
		}
		settings.Region = anyRegion
	}
	b := &Store{options: o, transport: n.transport(settings.HTTPClient)}
	if prefix := strings.Trim(o.Prefix, "/"); prefix != "" {
		b.prefix = prefix + "/"
	}
	b.reader = reader{b.getObject}
	b.region.Store(aws.String(settings.Region))
	b.client = s3.NewFromConfig(settings, b.configure)
	return b, nil
}

func (b *Store) configure(o *s3.Options) {
	if b.options.Endpoint != "" {
		o.BaseEndpoint = aws.String(b.options.Endpoint)
	}
	o.UsePathStyle = b.options.PathStyle
	o.HTTPClient = &http.Client{Transport: b.transport, CheckRedirect: noRedirect}
	o.Retryer = newRetryer()
	// Stored data has its own checksums, which distinguish corruption from a failing store.
	o.ResponseChecksumValidation = aws.ResponseChecksumValidationWhenRequired
	o.APIOptions = append(o.APIOptions, signWithoutAcceptEncoding)
	// This overrides whatever the environment or a profile says.
	o.RequestChecksumCalculation = aws.RequestChecksumCalculationWhenSupported
	b.custom = o.BaseEndpoint != nil
	if b.custom { // by Options or by AWS_ENDPOINT_URL
		// The SDK's checksum needs aws-chunked. Uploads carry Content-MD5 instead.
		o.RequestChecksumCalculation = aws.RequestChecksumCalculationWhenRequired
	}
}

// noRedirect does not follow redirects, because a signature is valid for only one host.
func noRedirect(*http.Request, []*http.Request) error { return http.ErrUseLastResponse }

// Close ends the connections that are idle. Calls under way go on.
func (b *Store) Close() { b.transport.CloseIdleConnections() }

// String names the bucket for messages, as in the settings.
func (b *Store) String() string {
	return strings.TrimSuffix("s3://"+b.options.Bucket+"/"+b.prefix, "/")
}
