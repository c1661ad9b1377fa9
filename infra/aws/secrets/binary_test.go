package secrets_test

import (
	"io"
	"net/http"
	"net/http/httptest"
	"testing"

	"ursula/infra/aws/secrets"
	"ursula/infra/aws/secrets/secretstest"
)

func TestBinarySecret(t *testing.T) {
	secretstest.Start(t)
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		io.WriteString(w, `{"SecretBinary": "//5hAA==", "VersionId": "1"}`)
	}))
	defer server.Close()
	t.Setenv("AWS_ENDPOINT_URL_SECRETS_MANAGER", server.URL)
	s, err := secrets.Open(t.Context(), "tokens", "eu-central-1")
	if err != nil {
		t.Fatal(err)
	}
	if value, _, err := s.Read(t.Context()); err != nil || string(value) != "\xff\xfea\x00" {
		t.Errorf("%q, %v", value, err)
	}
}
