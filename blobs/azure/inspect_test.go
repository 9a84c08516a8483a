package azure

import (
	"errors"
	"net/http"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/Azure/azure-sdk-for-go/sdk/storage/azblob/blob"

	"github.com/pontoon-registry/pontoon/blobs"
	"github.com/pontoon-registry/pontoon/blobs/s3"
)

// withHeader returns an interceptor that responds to requests with the given query with one header.
func withHeader(query, name, value string) func(http.ResponseWriter, *http.Request) bool {
	return func(w http.ResponseWriter, r *http.Request) bool {
		if r.URL.RawQuery == query {
			w.Header().Set(name, value)
		}
		return r.URL.RawQuery == query
	}
}

// withBody returns an interceptor that responds to requests whose query contains text.
func withBody(text, body string) func(http.ResponseWriter, *http.Request) bool {
	return func(w http.ResponseWriter, r *http.Request) bool {
		if strings.Contains(r.URL.RawQuery, text) {
			reply(w, http.StatusOK, "%s", body)
		}
		return strings.Contains(r.URL.RawQuery, text)
	}
}

// denying returns an interceptor that reports a missing role for requests whose method and query contain text.
func denying(text string) func(http.ResponseWriter, *http.Request) bool {
	return func(w http.ResponseWriter, r *http.Request) bool {
		return strings.Contains(r.Method+" "+r.URL.RawQuery, text) && reject(w, r, http.StatusForbidden, "AuthorizationPermissionMismatch")
	}
}

// withVersionLevelPolicy responds like a container with version-level immutability and a default policy. See
// https://learn.microsoft.com/rest/api/storageservices/get-container-properties.
func withVersionLevelPolicy(w http.ResponseWriter, r *http.Request) bool {
	return withHeader("restype=container", "x-ms-immutable-storage-with-versioning-enabled", "true")(w, r) &&
		withHeader("restype=container", "x-ms-has-immutability-policy", "true")(w, r)
}

// withImmutableBlob responds like a container with version-level immutability but no policy of its own. A blob's property is
// listed only on request. See https://learn.microsoft.com/rest/api/storageservices/list-blobs.
func withImmutableBlob(include, property string) func(http.ResponseWriter, *http.Request) bool {
	list := withBody(include, "<EnumerationResults><Blobs><Blob><Name>a</Name><Properties>"+property+
		"</Properties></Blob></Blobs></EnumerationResults>")
	return func(w http.ResponseWriter, r *http.Request) bool {
		return withHeader("restype=container", "x-ms-immutable-storage-with-versioning-enabled", "true")(w, r) || list(w, r)
	}
}

func testTry(t *testing.T, c Config) {
	m := newCloud(t, c)
	for _, test := range []struct {
		intercept       func(http.ResponseWriter, *http.Request) bool
		failed, untried string
	}{
		{},
		{intercept: denying("PUT"), failed: "Put Blob, Put Block"},
		{intercept: denying("DELETE"), failed: "Delete Blob", untried: "could not be deleted"},
		{intercept: withHeader("restype=container", "x-ms-has-legal-hold", "true"), untried: "immutability"},
		{intercept: withVersionLevelPolicy, untried: "immutability"},
		{intercept: denying("userdelegationkey"), untried: "Storage Blob Delegator"},
	} {
		s := open(t, m.as(servicePrincipal))
		m.set(test.intercept)
		trial := s.Try(t.Context())
		var failed []string
		for _, f := range trial.Failed {
			if failed = append(failed, f.Call); f.Right != "Storage Blob Data Contributor" {
				t.Errorf("%s needs %q: %v", f.Call, f.Right, f.Err)
			}
		}
		untried := strings.Join(trial.Untried, "; ")
		if strings.Join(failed, ", ") != test.failed || !strings.Contains(untried, test.untried) || (untried == "") != (test.untried == "") {
			t.Errorf("failed: %q, untried: %q; want %q and %q", failed, untried, test.failed, test.untried)
		}
		if left, err := s.Holds(t.Context(), ""); left || err != nil || trial.Left != "" {
			t.Errorf("test blobs are left: %v, %q, %v", left, trial.Left, err)
		}
	}
	s := open(t, m.as(servicePrincipal))
	m.set(denying("userdelegationkey"))
	for range 3 {
		_, err := s.Presign(t.Context(), "e/u/a", time.Minute)
		wantError(t, err, blobs.ErrUnsupported, "Storage Blob Delegator")
	}
	if n := len(m.received("userdelegationkey")); n != 1 {
		t.Errorf("a denied key was requested %d times", n)
	}
}

// testInspect imitates settings that Azurite lacks, with the headers and elements of the SDK's generated response types.
func testInspect(t *testing.T, c Config) {
	c.MaxAttempts = 1
	m := newCloud(t, c)
	s := open(t, m.config)
	names := func(uploads time.Duration) string {
		found, err := s.Inspect(t.Context(), uploads)
		check(t, err)
		var names []string
		for _, f := range found {
			names = append(names, f.Name)
		}
		return strings.Join(names, " ")
	}
	listing := func(item string) func(http.ResponseWriter, *http.Request) bool {
		return withBody("comp=list", "<EnumerationResults><Blobs><Blob><Name>a</Name>"+item+"</Blob></Blobs></EnumerationResults>")
	}
	for _, test := range []struct {
		intercept        func(http.ResponseWriter, *http.Request) bool
		primary, replica string
	}{
		{nil, "", ""},
		{denying("restype=service"), "", ""},
		{denying("comp=list"), "unread", "unread"},
		{withHeader("restype=container", "x-ms-has-immutability-policy", "true"), "objectlock", "objectlock"},
		{withHeader("restype=container", "x-ms-immutable-storage-with-versioning-enabled", "true"), "versioning", ""},
		{withVersionLevelPolicy, "objectlock", "objectlock"},
		{withImmutableBlob("legalhold", "<LegalHold>true</LegalHold>"), "objectlock", "objectlock"},
		{withImmutableBlob("immutabilitypolicy", "<ImmutabilityPolicyUntilDate>Fri, 01 Jan 2100 00:00:00 GMT</ImmutabilityPolicyUntilDate>"),
			"objectlock", "objectlock"},
		{withImmutableBlob("immutabilitypolicy", "<ImmutabilityPolicyUntilDate>Sat, 01 Jan 2000 00:00:00 GMT</ImmutabilityPolicyUntilDate>"),
			"versioning", ""},
		{withHeader("restype=container", "x-ms-blob-public-access", "blob"), "public", "public"},
		{withHeader("comp=properties&restype=account", "x-ms-is-hns-enabled", "true"), "hierarchical", "hierarchical"},
		{withBody("restype=service", "<StorageServiceProperties><DeleteRetentionPolicy><Enabled>true</Enabled></DeleteRetentionPolicy></StorageServiceProperties>"),
			"softdelete", ""},
		{listing("<Deleted>true</Deleted>"), "softdelete", ""},
		{listing("<VersionId>1</VersionId><Properties><AccessTier>Archive</AccessTier></Properties>"), "versioning", ""},
		{listing("<Properties><Expiry-Time>Sat, 01 Jan 2000 00:00:00 GMT</Expiry-Time></Properties>"), "expiration", "expiration"},
	} {
		m.set(test.intercept)
		for replica, want := range map[bool]string{false: test.primary, true: test.replica} {
			if s.SetReplica(replica); names(time.Hour) != want {
				t.Errorf("replica %v: found %q, want %q", replica, names(time.Hour), want)
			}
		}
	}
	m.set(nil)
	putText(t, s, "e/u/a")
	_, err := s.blob("e/u/a").SetTier(t.Context(), blob.AccessTierArchive, nil)
	check(t, err)
	found, err := s.Inspect(t.Context(), BlockLifetime)
	if got := names(BlockLifetime); got != "uploads transition" || err != nil || slices.ContainsFunc(found, func(f s3.Finding) bool { return !f.Grave }) {
		t.Errorf("found %+v, %v, want two grave findings", found, err)
	}
	err = s.PutKey(t.Context(), "e/u/a", 1, strings.NewReader("a"))
	archived, ok := errors.AsType[*blobs.OverwriteError](err)
	if !ok {
		t.Fatalf("overwriting an archived blob: got %v", err)
	}
	check(t, archived.Delete(t.Context()))
	putText(t, s, "e/u/a")
	m.Close()
	_, err = s.Inspect(t.Context(), time.Hour)
	wantError(t, err, blobs.ErrUnavailable, "")
}
