package s3test

import (
	"fmt"
	"net/http"
	"slices"
	"strings"
	"time"
)

// Version is a version of an object, or a delete marker.
type Version struct {
	Key, ID string
	Time    time.Time
	Content string
	Marker  bool
}

// History is a versioned bucket of any name, addressed in path style, that lists its past as AWS
// does: by key, newest first, with markers among the versions, and in whole seconds. It refuses
// everything but reads of versions.
type History struct {
	Status   string    // versioning status: "Enabled", "Suspended" or ""
	Versions []Version // all versions, in write order
	PageSize int
}

// ServeHTTP implements http.Handler.
func (h History) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	_, key, _ := strings.Cut(strings.TrimPrefix(r.URL.Path, "/"), "/")
	query := r.URL.Query()
	found := indexOf(h.Versions, key, query.Get("versionId"))
	switch {
	case r.Method != http.MethodGet:
		refuse(w, http.StatusForbidden, "AccessDenied")
	case query.Has("versioning"):
		fmt.Fprintf(w, "<VersioningConfiguration><Status>%s</Status></VersioningConfiguration>", h.Status)
	case query.Has("versions"):
		h.list(w, query.Get("prefix"), query.Get("key-marker"), query.Get("version-id-marker"))
	case found < 0:
		refuse(w, http.StatusNotFound, "NoSuchVersion")
	case h.Versions[found].Marker:
		refuse(w, http.StatusMethodNotAllowed, "MethodNotAllowed")
	default:
		http.ServeContent(w, r, "", h.Versions[found].Time, strings.NewReader(h.Versions[found].Content))
	}
}

func indexOf(versions []Version, key, id string) int {
	return slices.IndexFunc(versions, func(v Version) bool { return v.Key == key && v.ID == id })
}

func (h History) list(w http.ResponseWriter, prefix, afterKey, afterID string) {
	all := slices.DeleteFunc(slices.Clone(h.Versions), func(v Version) bool { return !strings.HasPrefix(v.Key, prefix) })
	slices.Reverse(all)
	slices.SortStableFunc(all, func(a, b Version) int { return strings.Compare(a.Key, b.Key) })
	first := indexOf(all, afterKey, afterID) + 1
	end := min(first+h.PageSize, len(all))
	fmt.Fprintf(w, "<ListVersionsResult><IsTruncated>%t</IsTruncated>", end < len(all))
	if end < len(all) {
		fmt.Fprintf(w, "<NextKeyMarker>%s</NextKeyMarker><NextVersionIdMarker>%s</NextVersionIdMarker>", all[end-1].Key, all[end-1].ID)
	}
	for i := first; i < end; i++ {
		v, element := all[i], "Version"
		if v.Marker {
			element = "DeleteMarker"
		}
		fmt.Fprintf(w, "<%s><Key>%s</Key><VersionId>%s</VersionId><IsLatest>%t</IsLatest><LastModified>%s</LastModified><Size>%d</Size></%[1]s>",
			element, v.Key, v.ID, i == 0 || all[i-1].Key != v.Key, v.Time.UTC().Format(time.RFC3339), len(v.Content))
	}
	fmt.Fprint(w, "</ListVersionsResult>")
}
