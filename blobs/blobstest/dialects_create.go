package blobstest

import (
	"encoding/xml"
	"io"
	"net/http"
	"strings"
)

// forbidOverwrite imitates a header with which a service only creates absent objects. The service then responds with 409
// FileAlreadyExists, and ignores the header once versioning is enabled or suspended. See PutObject in the API references of
// Alibaba OSS and Tencent COS (https://www.tencentcloud.com/document/product/436/7749), and
// https://www.alibabacloud.com/help/en/oss/user-guide/http-status-code-409.
//
// The proxy keeps the bucket's versioning setting itself, but keeps no versions.
func forbidOverwrite(header string) func(*exchange, http.ResponseWriter, *http.Request) bool {
	return func(x *exchange, w http.ResponseWriter, r *http.Request) bool {
		if r.URL.Query().Has("versioning") {
			return serveVersioning(x, w, r)
		}
		if isPut(r) && strings.EqualFold(r.Header.Get(header), "true") && x.proxy.versioning.Load() == nil {
			x.setHeader(r, "If-None-Match", "*")
		}
		return false
	}
}

// reportFileAlreadyExists converts the real server's response to the condition that forbidOverwrite has added.
func reportFileAlreadyExists(_ *exchange, resp *http.Response) error {
	if resp.StatusCode != http.StatusPreconditionFailed || !isPut(resp.Request) {
		return nil
	}
	const body = "<Error><Code>FileAlreadyExists</Code>" +
		"<Message>The object you specified already exists and can not be overwritten.</Message></Error>"
	err := resp.Body.Close()
	resp.StatusCode, resp.Body, resp.ContentLength = http.StatusConflict, io.NopCloser(strings.NewReader(body)), int64(len(body))
	resp.Header.Del("Content-Length")
	return err
}

// versioningConfiguration is the body of PutBucketVersioning and GetBucketVersioning.
type versioningConfiguration struct {
	XMLName xml.Name `xml:"VersioningConfiguration"`
	Status  string   `xml:",omitempty"`
}

func serveVersioning(x *exchange, w http.ResponseWriter, r *http.Request) bool {
	var c versioningConfiguration
	if r.Method == http.MethodPut {
		if err := xml.NewDecoder(r.Body).Decode(&c); err != nil || c.Status == "" {
			return writeError(w, http.StatusBadRequest, "MalformedXML", "The versioning configuration is invalid.")
		}
		x.proxy.versioning.Store(&c.Status)
		return true
	}
	if status := x.proxy.versioning.Load(); status != nil {
		c.Status = *status
	}
	_ = xml.NewEncoder(w).Encode(c) // fails only if the client has disconnected
	return true
}
