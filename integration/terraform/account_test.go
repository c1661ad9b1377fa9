package terraform_test

import (
	"bytes"
	"encoding/json"
	"fmt"
	"io"
	"maps"
	"net/http"
	"net/http/httptest"
	"net/url"
	"os"
	"os/exec"
	"strings"
	"sync"
	"testing"
)

const region = "eu-west-1"

// account is an AWS account on loopback: moto, behind a proxy that fills moto's gaps (gaps_test.go)
// and lets tests change what AWS answers.
type account struct {
	t    *testing.T
	url  string // URL of the proxy
	moto *url.URL

	// moto is not thread-safe. For example, DescribeAlarms fails if an alarm is created meanwhile.
	oneRequest sync.Mutex

	mu      sync.Mutex
	answers map[string]answer // by action or X-Amz-Target; these requests do not reach moto
	service map[string]any    // the last CreateService request of ECS
	upkeep  string            // the last instance maintenance policy of a group, as XML
	policy  []byte            // bucket policy
}

// answer returns the body of a response.
type answer func() string

// newAccount returns an account with the hosted zone example.com, and images of edges in ECR.
func newAccount(t *testing.T) *account {
	t.Helper()
	cmd := exec.Command("python3", "-u", "-m", "moto.server", "--host", "127.0.0.1", "--port", "0")
	cmd.Env = append(isolated(unreachable), "PYTHONPATH="+installed(t, "python"),
		"MOTO_ACM_VALIDATION_WAIT=0", "MOTO_ECS_SERVICE_RUNNING=2")
	moto, err := url.Parse(serve(t, cmd, `Running on (http://127\.0\.0\.1:\d+)`))
	if err != nil {
		t.Fatal(err)
	}
	a := &account{t: t, moto: moto, answers: map[string]answer{}}
	proxy := httptest.NewServer(a)
	t.Cleanup(proxy.Close)
	a.url = proxy.URL
	a.setQuota(32)
	a.tagScalableTargets()

	a.call("route53", "/2013-04-01/hostedzone", "", `<CreateHostedZoneRequest xmlns="https://route53.amazonaws.com/doc/2013-04-01/">`+
		`<Name>example.com</Name><CallerReference>1</CallerReference></CreateHostedZoneRequest>`)
	const ecr = "AmazonEC2ContainerRegistry_V20150921."
	a.call("ecr", "/", ecr+"CreateRepository", `{"repositoryName": "ursula"}`)
	for _, version := range []string{"0.9.0", "0.10.0"} {
		manifest := fmt.Sprintf(`{"mediaType": "application/vnd.oci.image.manifest.v1+json", "layers": [], "version": %q}`, version)
		a.call("ecr", "/", ecr+"PutImage", fmt.Sprintf(`{"repositoryName": "ursula", "imageTag": %q, "imageManifest": %q}`, version, manifest))
	}
	return a
}

// unreachable is the endpoint of programs that must not ask AWS anything.
const unreachable = "http://127.0.0.1:1"

// isolated returns an environment without the user's credentials, in which every request goes to
// the endpoint: that of each AWS service directly, and any other through it as a proxy.
func isolated(endpoint string) (env []string) {
	for _, variable := range os.Environ() {
		name, _, _ := strings.Cut(strings.ToUpper(variable), "=")
		if !strings.HasPrefix(name, "AWS_") && !strings.HasPrefix(name, "TF_") && !strings.HasSuffix(name, "_PROXY") {
			env = append(env, variable)
		}
	}
	return append(env, "AWS_ENDPOINT_URL="+endpoint, "HTTP_PROXY="+endpoint, "HTTPS_PROXY="+endpoint, "NO_PROXY=127.0.0.1",
		"AWS_EC2_METADATA_DISABLED=true", "AWS_CONFIG_FILE=/dev/null", "AWS_SHARED_CREDENTIALS_FILE=/dev/null",
		"AWS_ACCESS_KEY_ID=test", "AWS_SECRET_ACCESS_KEY=test", "AWS_REGION="+region, "CHECKPOINT_DISABLE=1",
		"PYTHONDONTWRITEBYTECODE=") // or moto and the AWS CLI are compiled at each start
}

// authorization returns the header from which moto takes the service and the region.
func authorization(service string) string {
	return "AWS4-HMAC-SHA256 Credential=test/20260101/" + region + "/" + service + "/aws4_request"
}

// call sends a request to a service, and returns the response. target is empty for a REST API.
func (a *account) call(service, path, target, body string) []byte {
	a.t.Helper()
	return a.send(http.MethodPost, service, path, target, body)
}

// s3 sends a request to S3, and returns the response.
func (a *account) s3(method, path, body string) string {
	a.t.Helper()
	return string(a.send(method, "s3", path, "", body))
}

// bucket returns the name of the only bucket.
func (a *account) bucket() string {
	a.t.Helper()
	_, name, _ := strings.Cut(a.s3(http.MethodGet, "/", ""), "<Name>")
	name, _, _ = strings.Cut(name, "<")
	return name
}

func (a *account) send(method, service, path, target, body string) []byte {
	a.t.Helper()
	r, err := http.NewRequestWithContext(a.t.Context(), method, a.url+path, strings.NewReader(body))
	if err != nil {
		a.t.Fatal(err)
	}
	r.Header.Set("Authorization", authorization(service))
	r.Header.Set("Content-Type", "text/xml")
	if target != "" {
		r.Header.Set("X-Amz-Target", target)
		r.Header.Set("Content-Type", "application/x-amz-json-1.1")
	}
	response, err := http.DefaultClient.Do(r)
	if err != nil {
		a.t.Fatal(err)
	}
	defer response.Body.Close()
	text, err := io.ReadAll(response.Body)
	if err != nil || response.StatusCode >= 300 {
		a.t.Fatalf("%s %s%s: %s, %v: %s", service, path, target, response.Status, err, text)
	}
	return text
}

// query sends a request in the query protocol, and returns the response. Any goroutine may call it.
func (a *account) query(service string, form url.Values) []byte {
	r, response := httptest.NewRequest(http.MethodPost, a.url+"/", strings.NewReader(form.Encode())), httptest.NewRecorder()
	r.Header.Set("Authorization", authorization(service))
	r.Header.Set("Content-Type", "application/x-www-form-urlencoded")
	if a.ServeHTTP(response, r); response.Code != http.StatusOK {
		a.t.Errorf("%s %s: %d: %s", service, form.Get("Action"), response.Code, response.Body)
	}
	return response.Body.Bytes()
}

// secret returns the value of a secret.
func (a *account) secret(name string) string {
	a.t.Helper()
	var secret struct{ SecretString string }
	text := a.call("secretsmanager", "/", "secretsmanager.GetSecretValue", fmt.Sprintf(`{"SecretId": %q}`, name))
	if err := json.Unmarshal(text, &secret); err != nil {
		a.t.Fatal(err)
	}
	return secret.SecretString
}

// override answers an action in moto's place from now on. A nil answer ends that.
func (a *account) override(action string, with answer) {
	a.mu.Lock()
	defer a.mu.Unlock()
	a.answers[action] = with
}

// ServeHTTP implements http.Handler.
func (a *account) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	if r.Method == http.MethodConnect {
		a.t.Errorf("a request tried to leave loopback, for %s", r.Host)
		http.Error(w, "only loopback", http.StatusForbidden)
		return
	}
	body, err := io.ReadAll(r.Body)
	if err != nil {
		http.Error(w, err.Error(), http.StatusBadRequest)
		return
	}
	if r.URL.Query().Has("policy") {
		a.keepPolicy(w, r.Method, body)
		return
	}
	action := actionOf(r, body)
	if action == "DeleteObjects" && bytes.Count(body, []byte("<Object>")) > 1000 {
		http.Error(w, "S3 deletes at most 1,000 objects in a request", http.StatusBadRequest)
		return
	}
	a.mu.Lock()
	answer := a.answers[action]
	if answer == nil {
		answer = a.answers[r.Header.Get("X-Amz-Target")]
	}
	a.mu.Unlock()
	if answer != nil {
		_, _ = io.WriteString(w, answer())
		return
	}

	out := r.Clone(r.Context())
	out.URL.Scheme, out.URL.Host, out.RequestURI = a.moto.Scheme, a.moto.Host, ""
	out.Body, out.ContentLength, out.TransferEncoding = io.NopCloser(bytes.NewReader(body)), int64(len(body)), nil
	if len(body) == 0 {
		out.Body = http.NoBody
	}
	out.Header.Del("Expect")
	a.oneRequest.Lock()
	defer a.oneRequest.Unlock()
	response, err := (&http.Transport{DisableKeepAlives: true, DisableCompression: true}).RoundTrip(out)
	if err != nil {
		http.Error(w, err.Error(), http.StatusBadGateway)
		return
	}
	defer response.Body.Close()
	if r.Method == http.MethodPut {
		a.tagNewBucket(r.URL.Path, body)
	}
	a.relay(w, action, body, response)
}

// relay passes moto's response on.
func (a *account) relay(w http.ResponseWriter, action string, request []byte, response *http.Response) {
	body, err := io.ReadAll(response.Body)
	if err != nil || response.StatusCode == http.StatusInternalServerError {
		// With a 500, the provider would retry for an hour.
		http.Error(w, fmt.Sprintf("moto failed at %s: %v", action, err), http.StatusTeapot)
		return
	}
	maps.Copy(w.Header(), response.Header)
	if completed := a.complete(action, request, body); completed != nil {
		body = completed
		w.Header().Del("Content-Length")
		w.Header().Del("X-Amz-Crc32")
	}
	w.WriteHeader(response.StatusCode)
	_, _ = w.Write(body)
}

// actionOf returns the action of a request in AWS's JSON or query protocol, or S3's DeleteObjects,
// and otherwise "".
func actionOf(r *http.Request, body []byte) string {
	if r.URL.Query().Has("delete") {
		return "DeleteObjects"
	}
	if target := r.Header.Get("X-Amz-Target"); target != "" {
		return target[strings.LastIndex(target, ".")+1:]
	}
	if !strings.HasPrefix(r.Header.Get("Content-Type"), "application/x-www-form-urlencoded") {
		return ""
	}
	form, _ := url.ParseQuery(string(body))
	return form.Get("Action")
}
