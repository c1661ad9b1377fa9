package s3_test

import (
	"errors"
	"fmt"
	"net/http"
	"testing"

	"ursula/core/objstore"
	"ursula/infra/aws/s3"
)

func TestAnswersThatMayConcernOneKey(t *testing.T) {
	setCredentials(t)
	for code, kind := range map[string]error{
		"InvalidObjectState":    objstore.ErrArchived,
		"AccessDenied":          objstore.ErrRefused,
		"KMS.DisabledException": objstore.ErrRefused,
		"InvalidAccessKeyId":    nil,
		"NoSuchBucket":          nil,
	} {
		b := double(t, s3.Options{Region: "eu-central-1"}, func(w http.ResponseWriter, _ *http.Request) {
			w.WriteHeader(http.StatusForbidden)
			fmt.Fprintf(w, "<Error><Code>%s</Code></Error>", code)
		})
		_, err := b.Stat(t.Context(), "a.x")
		if !errors.Is(err, objstore.ErrUnavailable) || s3.Temporary(err) {
			t.Errorf("%s: %v", code, err)
		}
		for _, other := range []error{objstore.ErrArchived, objstore.ErrRefused, objstore.ErrNotFound} {
			if errors.Is(err, other) != (other == kind) {
				t.Errorf("%s: %v is mistaken as to %q", code, err, other)
			}
		}
	}
}

func TestAListingMarksTheClassesThatNeedARestore(t *testing.T) {
	setCredentials(t)
	for class, archived := range map[string]bool{
		"GLACIER": true, "DEEP_ARCHIVE": true, "GLACIER_IR": false, "INTELLIGENT_TIERING": false, "STANDARD": false,
	} {
		b := double(t, s3.Options{Region: "eu-central-1"}, func(w http.ResponseWriter, _ *http.Request) {
			fmt.Fprintf(w, "<ListBucketResult><Contents><Key>a.x</Key><StorageClass>%s</StorageClass></Contents></ListBucketResult>", class)
		})
		var listed objstore.Object
		var err error
		for listed, err = range b.List(t.Context(), "") {
		}
		if err != nil || listed != (objstore.Object{Key: "a.x", Archived: archived}) {
			t.Errorf("%s: %+v, %v", class, listed, err)
		}
	}
}
