package policy_test

import (
	"strings"
	"testing"

	"ursula/core/httpapi/access"
	"ursula/core/httpapi/access/policy"
)

func TestADecomposedNameIsRefusedUnlessItHasEscapes(t *testing.T) {
	const composed, decomposed, escaped = "caf\u00e9", "cafe\u0301", `cafe\u0301`
	for _, rule := range []string{
		`public = [{streams = ["a", "NAME"]}]`,
		`allow = [{subject = "NAME", may = "administer"}]`,
		`allow = [{claims = {team = "NAME"}, may = "administer"}]`,
		`allow = [{claims = {"NAME" = true}, may = "administer"}]`,
		`limit = [{group = "NAME", concurrent = 1}]`,
	} {
		_, err := policy.Parse([]byte(strings.Replace(rule, "NAME", decomposed, 1)))
		if err == nil || !strings.Contains(err.Error(), `write "caf\u00e9", or "cafe\u0301"`) {
			t.Errorf("%s: %v", rule, err)
		}
		parse(t, strings.Replace(rule, "NAME", composed, 1)+" # "+decomposed)
	}
	public := parse(t, `public = [{streams = "`+escaped+`"}]`).Grants(nil)
	if public.Decide(access.Read, "v1/"+decomposed) != nil || public.Decide(access.Read, "v1/"+composed) == nil {
		t.Error("a name with escapes does not match exactly its own form")
	}
}
