package agent

import (
	"bytes"
	"crypto/md5"
	"fmt"
	"io"
	"maps"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"ursula/integration/lib/harness"
)

const (
	bucketName  = "bucket"
	region      = "eu-central-1"
	roleKey     = "machine"  // the access key of the machines' role
	operatorKey = "operator" // may do everything
)

// source reads a file of the repository.
func source(t *testing.T, name string) string {
	t.Helper()
	root, err := harness.Root()
	if err != nil {
		t.Fatal(err)
	}
	text, err := os.ReadFile(filepath.Join(root, name))
	if err != nil {
		t.Fatal(err)
	}
	return string(text)
}

// grant allows an action on the keys that match.
type grant struct {
	action     string
	keys       *regexp.Regexp
	createOnly bool
}

// roleGrants reads what the Terraform module lets a machine do with objects.
func roleGrants(t *testing.T) (grants []grant) {
	t.Helper()
	for _, statement := range regexp.MustCompile(`(?s)\n  statement \{.*?\n  \}`).FindAllString(source(t, "terraform/modules/nodes/role.tf"), -1) {
		for _, action := range regexp.MustCompile(`"s3:(\w+Object)"`).FindAllStringSubmatch(statement, -1) {
			for _, resource := range regexp.MustCompile(`bucket_arn\}/([^"]+)"`).FindAllStringSubmatch(statement, -1) {
				keys := regexp.MustCompile("^" + strings.ReplaceAll(regexp.QuoteMeta(resource[1]), `\*`, ".*") + "$")
				grants = append(grants, grant{action[1], keys, strings.Contains(statement, "s3:if-none-match")})
			}
		}
	}
	return grants
}

type object struct {
	content  []byte
	modified time.Time
}

func (o object) etag() string { return fmt.Sprintf(`"%x"`, md5.Sum(o.content)) }

// roleStore is one S3 bucket in memory. It refuses what the machines' role may not do, and
// requests that are signed for another region. It does not verify signatures.
type roleStore struct {
	url    string
	grants []grant

	mu      sync.Mutex
	objects map[string]object
	denied  []string
	fails   func(key string) bool // optional; called with mu held
}

func newRoleStore(t *testing.T) *roleStore {
	t.Helper()
	s := &roleStore{grants: roleGrants(t), objects: map[string]object{}}
	server := httptest.NewServer(s)
	s.url = server.URL
	t.Cleanup(server.Close)
	return s
}

func (s *roleStore) allows(r *http.Request, key string) bool {
	signed := r.Header.Get("Authorization")
	if strings.Contains(signed, "Credential="+operatorKey+"/") {
		return true
	}
	action := map[string]string{"GET": "GetObject", "HEAD": "GetObject", "PUT": "PutObject", "DELETE": "DeleteObject"}[r.Method]
	return strings.Contains(signed, "/"+region+"/s3/") && (key == "" && r.Method == http.MethodGet ||
		slices.ContainsFunc(s.grants, func(g grant) bool {
			return g.action == action && g.keys.MatchString(key) && (!g.createOnly || r.Header.Get("If-None-Match") != "")
		}))
}

func refuse(w http.ResponseWriter, status int, code string) {
	w.WriteHeader(status)
	fmt.Fprintf(w, "<Error><Code>%s</Code><Message>%[1]s</Message></Error>", code)
}

// ServeHTTP implements http.Handler.
func (s *roleStore) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	key := strings.TrimPrefix(strings.TrimPrefix(r.URL.Path, "/"+bucketName), "/")
	body, err := io.ReadAll(r.Body)
	if err != nil {
		return
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	old, exists := s.objects[key]
	switch match := r.Header.Get("If-Match"); {
	case !s.allows(r, key):
		s.denied = append(s.denied, r.Method+" "+key)
		refuse(w, http.StatusForbidden, "AccessDenied")
	case s.fails != nil && s.fails(key):
		refuse(w, http.StatusBadRequest, "InvalidRequest")
	case key == "":
		s.list(w, r.URL.Query().Get("prefix"))
	case r.Method == http.MethodDelete:
		delete(s.objects, key)
		w.WriteHeader(http.StatusNoContent)
	case !exists && (r.Method != http.MethodPut || match != ""):
		refuse(w, http.StatusNotFound, "NoSuchKey")
	case r.Method != http.MethodPut:
		w.Header().Set("ETag", old.etag())
		http.ServeContent(w, r, "", old.modified, bytes.NewReader(old.content))
	case exists && r.Header.Get("If-None-Match") != "", match != "" && match != old.etag():
		refuse(w, http.StatusPreconditionFailed, "PreconditionFailed")
	default:
		s.objects[key] = object{body, time.Now()}
		w.Header().Set("ETag", s.objects[key].etag())
	}
}

func (s *roleStore) list(w io.Writer, prefix string) {
	fmt.Fprint(w, "<ListBucketResult><IsTruncated>false</IsTruncated>")
	for _, key := range slices.Sorted(maps.Keys(s.objects)) {
		if strings.HasPrefix(key, prefix) {
			fmt.Fprintf(w, "<Contents><Key>%s</Key><Size>%d</Size></Contents>", key, len(s.objects[key].content))
		}
	}
	fmt.Fprint(w, "</ListBucketResult>")
}

// change runs do with the objects.
func (s *roleStore) change(do func(objects map[string]object)) {
	s.mu.Lock()
	defer s.mu.Unlock()
	do(s.objects)
}

// age makes all objects a minute older, as if the operator had taken that long to react.
func (s *roleStore) age() {
	s.change(func(objects map[string]object) {
		for key, o := range objects {
			objects[key] = object{o.content, o.modified.Add(-time.Minute)}
		}
	})
}

func (s *roleStore) refusals() []string {
	s.mu.Lock()
	defer s.mu.Unlock()
	return slices.Clone(s.denied)
}

// awsCommand makes the test's binary the part of the AWS CLI that the runbooks use.
const awsCommand = "aws"

// awsCLI supports `s3 rm URL`, and `s3 cp` from and to a pipe, with an optional --region.
func awsCLI(args []string) int {
	signedFor := ""
	if i := slices.Index(args, "--region"); i >= 0 {
		signedFor = args[i+1]
		args = slices.Delete(args, i, i+2)
	}
	var method, url string
	var body io.Reader
	switch line := strings.Join(args, " "); {
	case strings.HasPrefix(line, "s3 rm s3://") && len(args) == 3:
		method, url = http.MethodDelete, args[2]
	case strings.HasPrefix(line, "s3 cp - s3://") && len(args) == 4:
		method, url, body = http.MethodPut, args[3], os.Stdin
	case strings.HasPrefix(line, "s3 cp s3://") && len(args) == 4 && args[3] == "-":
		method, url = http.MethodGet, args[2]
	default:
		fmt.Fprintln(os.Stderr, "unsupported: aws", line)
		return 2
	}
	request, err := http.NewRequest(method, os.Getenv("AWS_ENDPOINT_URL")+strings.TrimPrefix(url, "s3:/"), body)
	if err == nil {
		request.Header.Set("Authorization", fmt.Sprintf("Credential=%s/date/%s/s3/", os.Getenv("AWS_ACCESS_KEY_ID"), signedFor))
		err = transfer(request)
	}
	if err != nil {
		fmt.Fprintln(os.Stderr, err)
		return 1
	}
	return 0
}

func transfer(request *http.Request) error {
	response, err := http.DefaultClient.Do(request)
	if err != nil {
		return err
	}
	defer response.Body.Close()
	if response.StatusCode >= http.StatusMultipleChoices {
		return fmt.Errorf("%s %s: %s", request.Method, request.URL, response.Status)
	}
	_, err = io.Copy(os.Stdout, response.Body)
	return err
}
