package oci

import (
	"io"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"github.com/pontoon-registry/pontoon/api/push"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

func TestOnlyTheIdentityThatBeganAnUploadCanUseIt(t *testing.T) {
	r := newRigWithRules(t)
	const owner, other = "user:developer", "user:admin"
	upload := r.want(r.do("POST", "/v2/team/a/blobs/uploads/", nil, "As", owner), http.StatusAccepted).Header.Get("Location")
	finish := upload + "&digest=" + sha([]byte("ours"))
	for _, method := range []string{"GET", "PATCH", "PUT", "DELETE"} {
		r.wantError(r.do(method, finish, strings.NewReader("ours"), "As", other), http.StatusNotFound, "BLOB_UPLOAD_UNKNOWN")
	}

	// A rejected request does not interrupt the owner's, which is already reading its body.
	body, feed := io.Pipe()
	status := make(chan int)
	go func() {
		req, res := httptest.NewRequestWithContext(t.Context(), "PATCH", upload, body), httptest.NewRecorder()
		req.Header.Set("As", owner)
		r.handler.ServeHTTP(res, req)
		body.Close()
		status <- res.Code
	}()
	if _, err := feed.Write([]byte("ours")); err != nil {
		t.Error(err)
	}
	r.want(r.do("DELETE", upload, nil, "As", other), http.StatusNotFound)
	feed.Close()
	if got := <-status; got != http.StatusAccepted {
		t.Fatalf("the owner's PATCH got %d", got)
	}
	r.want(r.do("PUT", finish, nil, "As", owner, "Scope", "team/a"), http.StatusCreated)
}

// TestAnUploadRecordedUnderABareNameBelongsToThatUser covers uploads that record a user name without the "user:" prefix,
// as they do under the initial rule and in earlier releases.
func TestAnUploadRecordedUnderABareNameBelongsToThatUser(t *testing.T) {
	r := newRigWithRules(t)
	into := r.handler.Pusher().Into("team/a", push.Caller{Envelope: &metav1.Envelope{Actor: &metav1.Actor{Name: "developer"}}})
	id, _, err := into.Open(t.Context(), 1)
	if err != nil {
		t.Fatal(err)
	}
	finish := "/v2/team/a/blobs/uploads/" + id + "?digest=" + sha([]byte("ours"))
	r.want(r.do("PUT", finish, strings.NewReader("ours"), "As", "user:admin"), http.StatusNotFound)
	r.want(r.do("PUT", finish, strings.NewReader("ours"), "As", "user:developer"), http.StatusCreated)
}
