package config

import (
	"strings"
	"testing"
)

func TestEmptyAccessSettingsAreRefused(t *testing.T) {
	const (
		tokens = "--auth=tokens --auth-tokens=f "
		jwt    = "--auth=jwt --auth-issuer=http://127.0.0.1 --auth-audience=a --policy=p "
	)
	printed := file(t, mustLoad(t, strings.Fields(tokens)...).TOML())
	for _, c := range []struct{ args, variable, refused string }{
		{tokens + "--policy=", "", "policy"},
		{jwt + "--policy=", "", "policy"},
		{tokens, "URSULA_POLICY", "policy"},
		{tokens + "--config=" + file(t, `policy = ""`), "", "policy"},
		{tokens + "--policy= --config=" + file(t, `policy = "p"`), "", "policy"},
		{tokens + "--config=" + file(t, `policy = "p"`), "URSULA_POLICY", ""},
		{"--config=" + printed, "", ""},
		{"--config=" + printed, "URSULA_POLICY", "policy"},
		{"--policy=", "", ""},
		{tokens + "--config=", "", "config"},
		{tokens, "URSULA_CONFIG", "config"},
		{"--config=" + file(t, `auth = ""`), "", "auth"},
		{"", "URSULA_AUTH", "auth"},
		{jwt, "URSULA_AUTH", ""},
		{"--cors-origin=", "", "cors-origin"},
		{"--cors-origin=null", "", "cors-origin"},
		{"--config=" + file(t, "cors-origin = []"), "", "cors-origin"},
		{"", "URSULA_CORS_ORIGIN", "cors-origin"},
		{jwt + "--auth-audience=,", "", "auth-audience"},
		{jwt + "--auth-audience-claim=", "", "auth-audience-claim"},
		{jwt, "URSULA_AUTH_SUBJECT_CLAIM", "auth-subject-claim"},
		{jwt, "URSULA_AUTH_GROUPS_CLAIM", "auth-groups-claim"},
		{"--admin-listen=", "", "admin-listen"},
	} {
		t.Run(c.refused, func(t *testing.T) {
			if c.variable != "" {
				t.Setenv(c.variable, "")
			}
			_, err := load(t, strings.Fields(c.args)...)
			if (err == nil) != (c.refused == "") || err != nil && !strings.HasPrefix(err.Error(), c.refused) {
				t.Errorf("%+v: %v", c, err)
			}
		})
	}
}
