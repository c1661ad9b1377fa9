package accesspolicy

import (
	"encoding/base64"
	"strings"
	"testing"
	"time"

	"ursula/cmd/ursula/config"
)

func TestAnUnknownJWTNamesTheSettingsThatAreOff(t *testing.T) {
	token := base64.RawURLEncoding.EncodeToString([]byte(`{"alg":"HS256"}`)) + ".e30.AAAA"
	for _, c := range []config.Access{
		{Auth: config.AuthTokens, Tokens: "tokens.toml"},
		{Auth: config.AuthTokens, Tokens: "tokens.toml", URLKey: "url.key"},
		{Auth: config.AuthJWT, Issuer: "https://issuer.example"},
	} {
		_, err := unknown(&c)(token, time.Time{})
		for setting, off := range map[string]bool{"--url-key": c.URLKey == "", "--auth jwt": c.Auth != config.AuthJWT} {
			if err == nil || strings.Contains(err.Error(), setting) != off {
				t.Errorf("%s is off: %t, and the refusal is: %v", setting, off, err)
			}
		}
	}
}
