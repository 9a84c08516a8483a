package gcs

import (
	"cmp"
	"crypto/tls"
	"encoding/json"
	"encoding/xml"
	"errors"
	"fmt"
	"net/http"
	"regexp"
	"slices"
	"strings"
	"unicode"

	"github.com/pontoon-registry/pontoon/blobs"
	"github.com/pontoon-registry/pontoon/blobs/s3"
)

const adviceNoBucket = "the bucket does not exist: create it, or check bucket"

// apiError is an error response of a Google API, or a failure to get a token.
type apiError struct {
	// status is the HTTP status, or the one that describes the error better. It is 0 if no token could be fetched.
	status int
	text   string
	// advice is set if the problem affects all requests of this kind. permission is set if IAM denied the request.
	advice, permission string
	// kind is the matching error of package blobs, if there is one.
	kind error
}

func (e *apiError) Error() string {
	text := e.text
	if e.kind != nil {
		text = e.kind.Error() + ": " + text
	}
	if e.advice != "" {
		text += ": " + e.advice
	}
	return text
}

func (e *apiError) Unwrap() error { return e.kind }

// Refusal makes package s3 return the error unchanged.
func (e *apiError) Refusal() string { return e.advice }

// RetryableError tells the AWS SDK whether to retry. A retry after 401 has a new token.
func (e *apiError) RetryableError() bool {
	return e.status == http.StatusUnauthorized || errors.Is(e.kind, blobs.ErrUnavailable)
}

// Refusal returns advice for the operator if err indicates a problem that affects all requests, such as invalid
// credentials. It returns "" for errors that are specific to one request or have no known cause.
func Refusal(err error) string {
	if e, ok := errors.AsType[*apiError](err); ok {
		return e.advice
	}
	if errors.Is(err, s3.ErrNoBucket) {
		return adviceNoBucket
	}
	var coded interface{ ErrorCode() string }
	if errors.As(err, &coded) {
		switch coded.ErrorCode() { // the advice of package s3 would name its key regionendpoint
		case "NoSuchBucket":
			return adviceNoBucket
		case "BadRequest":
			return "the store could not parse the request: if it uses HTTPS, begin endpoint with https://"
		}
	}
	return s3.Refusal(err)
}

// Denied reports whether err is a denial by IAM, as opposed to invalid credentials.
func Denied(err error) bool { return deniedPermission(err) != "" }

func deniedPermission(err error) string {
	if e, ok := errors.AsType[*apiError](err); ok {
		return e.permission
	}
	return ""
}

func statusOf(err error) int {
	if e, ok := errors.AsType[*apiError](err); ok {
		return e.status
	}
	return 0
}

// connectionError maps an error of the transport.
func connectionError(err error) error {
	if e, ok := errors.AsType[*apiError](err); ok {
		return e
	}
	hint := ""
	if _, ok := errors.AsType[*tls.CertificateVerificationError](err); ok {
		hint = "; check endpoint, and set cafile if you use a private CA"
	} else if _, ok := errors.AsType[tls.RecordHeaderError](err); ok || s3.Unreachable(err) {
		hint = "; check endpoint and proxy"
	}
	return fmt.Errorf("%w: %w%s", blobs.ErrUnavailable, err, hint)
}

// parseErrorBody returns the code and message of an error in the format of the XML API, the JSON APIs or OAuth. ok is false
// for any other format.
func parseErrorBody(body []byte) (code, message string, ok bool) {
	var x struct {
		XMLName                xml.Name `xml:"Error"`
		Code, Message, Details string
	}
	var j struct {
		Error struct {
			Code            int
			Message, Status string
			Errors          []struct{ Reason string }
		}
	}
	var oauth struct {
		Error       string
		Description string `json:"error_description"`
	}
	switch {
	case xml.Unmarshal(body, &x) == nil:
		return printable(x.Code), printable(x.Message + " " + x.Details), true
	case json.Unmarshal(body, &j) == nil && j.Error.Code != 0:
		code = j.Error.Status
		if len(j.Error.Errors) > 0 {
			code = j.Error.Errors[0].Reason
		}
		return printable(code), printable(j.Error.Message), true
	case json.Unmarshal(body, &oauth) == nil && oauth.Error != "":
		return printable(oauth.Error), printable(oauth.Description), false
	}
	return "", printable(string(body)), false
}

// printable returns the start of text as one line without control characters.
func printable(text string) string {
	words := strings.FieldsFunc(text, func(r rune) bool { return unicode.IsSpace(r) || !unicode.IsPrint(r) })
	return fmt.Sprintf("%.400s", strings.Join(words, " "))
}

// parseError returns the error for a response to r. See https://cloud.google.com/storage/docs/json_api/v1/status-codes and
// https://cloud.google.com/storage/docs/xml-api/reference-status.
func parseError(r *http.Request, status int, body []byte) *apiError {
	code, message, fromGoogle := parseErrorBody(body)
	e := &apiError{
		status: status,
		text: fmt.Sprintf("%s responded with %s: %s", r.URL.Host, strings.TrimSpace(fmt.Sprint(status, " ", code)),
			cmp.Or(message, http.StatusText(status))),
	}
	switch lower := strings.ToLower(code + " " + message); {
	case status == http.StatusRequestTimeout || status == http.StatusConflict ||
		status == http.StatusTooManyRequests || status >= http.StatusInternalServerError:
		e.kind = blobs.ErrUnavailable
	case status == http.StatusNotFound && !fromGoogle: // a proxy's 404 must not cause a blob to be marked lost (BLOB-7)
		e.kind = blobs.ErrUnavailable
	case status == http.StatusNotFound &&
		(code == "NoSuchBucket" || strings.Contains(lower, "bucket does not exist") || objectsOfBucket.MatchString(r.URL.Path)):
		e.kind, e.text, e.advice = s3.ErrNoBucket, r.URL.Host+" responded with 404", adviceNoBucket
	case status == http.StatusNotFound:
		e.kind = blobs.ErrNotFound
	case status == http.StatusUnauthorized ||
		slices.Contains([]string{"ExpiredToken", "InvalidToken", "TokenRefreshRequired", "InvalidAuthentication"}, code):
		e.status = http.StatusUnauthorized
		e.advice = "the credentials were rejected: check keyfile or credentials, or the workload identity"
	case status == http.StatusForbidden:
		explainForbidden(e, r, code, lower)
	case status == http.StatusPreconditionFailed && (strings.Contains(lower, "orgpolicy") || strings.Contains(lower, "constraints/")):
		e.status, e.advice = http.StatusForbidden, "an organization policy forbids the request: change the bucket's settings to meet it"
	case strings.HasPrefix(lower, "cloudkms"):
		e.advice = "the bucket's Cloud KMS key cannot be used: enable it, or change the bucket's default key"
	case status == http.StatusBadRequest && strings.Contains(lower, "crc32c"):
		e.kind = blobs.ErrCorrupt
	case status == http.StatusBadRequest && strings.Contains(lower, "requester pays"):
		e.advice = "the bucket has Requester Pays, which is not supported: turn it off"
	}
	return e
}

var (
	// objectsOfBucket matches the JSON API's paths for listing and uploading, which name no object.
	objectsOfBucket   = regexp.MustCompile(`^(/upload)?/storage/v1/b/[^/]+/o$`)
	permissionPattern = regexp.MustCompile(`(storage\.(objects|buckets|multipartUploads)|iam\.serviceAccounts)\.[a-zA-Z]+`)
)

// explainForbidden adds the cause of a 403 response to e. lower is the response's code and message in lower case.
func explainForbidden(e *apiError, r *http.Request, code, lower string) {
	named := permissionPattern.FindString(e.text)
	switch {
	case strings.EqualFold(code, "retentionPolicyNotMet") || strings.EqualFold(code, "objectUnderActiveHold"):
		e.text += ": remove the bucket's retention policy or the object's hold"
	case named == "" && strings.Contains(lower, "scope"):
		e.advice = "the access scopes of the VM or node pool do not allow the request: set them to cloud-platform, or use Workload Identity"
	case named != "" || code == "" || code == "AccessDenied" || code == "forbidden" || code == "insufficientPermissions":
		e.permission = cmp.Or(named, requiredPermission(r))
		e.advice = fmt.Sprintf("access is denied: grant the node's identity the permission %s (%s)", e.permission, roleWith(e.permission))
	default:
		e.advice = "access is denied: " + e.text // for example, billing is disabled or VPC Service Controls block the request
		e.text = "403 " + code
	}
}

// requiredPermission returns the permission that r needs, for denials that name none. See
// https://cloud.google.com/storage/docs/access-control/iam-xml and https://cloud.google.com/storage/docs/access-control/iam-json.
func requiredPermission(r *http.Request) string {
	query, writes := r.URL.Query(), r.Method == http.MethodPut || r.Method == http.MethodPost
	switch {
	case strings.HasSuffix(r.URL.Path, ":signBlob"):
		return "iam.serviceAccounts.signBlob"
	case writes && (query.Has("uploads") || query.Has("uploadId")):
		return "storage.multipartUploads.create"
	case query.Has("uploads"):
		return "storage.multipartUploads.list"
	case query.Has("uploadId") && r.Method == http.MethodDelete:
		return "storage.multipartUploads.abort"
	case query.Has("uploadId"):
		return "storage.multipartUploads.listParts"
	case r.Method == http.MethodDelete || query.Has("delete"):
		return "storage.objects.delete"
	case writes:
		return "storage.objects.create"
	case query.Has("prefix"):
		return "storage.objects.list"
	case query.Has("projection"):
		return "storage.buckets.get"
	}
	return "storage.objects.get"
}

// roleWith names a predefined role that contains permission, and where to grant it.
func roleWith(permission string) string {
	switch {
	case strings.HasPrefix(permission, "iam."):
		return "roles/iam.serviceAccountTokenCreator on the service account"
	case strings.HasPrefix(permission, "storage.buckets."):
		return "roles/storage.legacyBucketReader on the bucket"
	}
	return "roles/storage.objectUser on the bucket"
}
