// Package secrets reads and updates one secret in AWS Secrets Manager, with compare-and-swap
// semantics.
//
// Credentials are those of the AWS SDK's default chain. The package does not know what the
// secret is.
package secrets

import (
	"context"
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"fmt"

	"github.com/aws/aws-sdk-go-v2/aws"
	"github.com/aws/aws-sdk-go-v2/service/secretsmanager"
	"github.com/aws/aws-sdk-go-v2/service/secretsmanager/types"

	"ursula/core/objstore"
	"ursula/infra/aws/awsconfig"
)

// Secret is a secret by its name. Its methods may be called concurrently.
type Secret struct {
	name   string
	client *secretsmanager.Client
}

// Open returns a secret without sending a request. An empty region is that of the environment.
func Open(ctx context.Context, name, region string) (*Secret, error) {
	settings, err := awsconfig.Load(ctx, region)
	if err != nil {
		return nil, fmt.Errorf("secrets: %w", err)
	}
	return &Secret{name, secretsmanager.NewFromConfig(settings)}, nil
}

// Read returns the value and its version. The error wraps objstore.ErrNotFound if there is none.
func (s *Secret) Read(ctx context.Context) ([]byte, objstore.Version, error) {
	out, err := s.client.GetSecretValue(ctx, &secretsmanager.GetSecretValueInput{SecretId: &s.name})
	if missing := new(types.ResourceNotFoundException); errors.As(err, &missing) {
		return nil, "", fmt.Errorf("secret %s: %w", s.name, objstore.ErrNotFound)
	}
	if err != nil {
		return nil, "", fmt.Errorf("read secret %s: %w", s.name, err)
	}
	value := out.SecretBinary // a secret has one of the two
	if out.SecretString != nil {
		value = []byte(*out.SecretString)
	}
	return value, objstore.Version(aws.ToString(out.VersionId)), nil
}

// Write replaces the value of a version; without version it creates the secret. The error wraps
// objstore.ErrConflict if another writer was faster.
func (s *Secret) Write(ctx context.Context, old objstore.Version, value []byte) error {
	var err error
	if text := string(value); old == "" {
		_, err = s.client.CreateSecret(ctx, &secretsmanager.CreateSecretInput{Name: &s.name, SecretString: &text})
	} else {
		_, err = s.client.PutSecretValue(ctx, &secretsmanager.PutSecretValueInput{
			SecretId: &s.name, SecretString: &text, ClientRequestToken: next(old),
		})
	}
	if exists := new(types.ResourceExistsException); errors.As(err, &exists) {
		return fmt.Errorf("write secret %s: %w", s.name, objstore.ErrConflict)
	}
	if err != nil {
		return fmt.Errorf("write secret %s: %w", s.name, err)
	}
	return nil
}

// next derives the id of the version that replaces old. Competing writers derive the same id, and
// Secrets Manager accepts only one value for it.
func next(old objstore.Version) *string {
	sum := sha256.Sum256([]byte(old))
	return aws.String(hex.EncodeToString(sum[:16]))
}
