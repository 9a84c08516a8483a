package azure

import (
	"context"
	"crypto/x509"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/url"
	"strings"

	"github.com/Azure/azure-sdk-for-go/sdk/azcore"

	"github.com/pontoon-registry/pontoon/blobs"
	"github.com/pontoon-registry/pontoon/blobs/internal/objstore"
	"github.com/pontoon-registry/pontoon/blobs/s3"
)

// Azure's built-in roles for reading and writing blobs, and for requesting a user delegation key.
const contributorRole, delegatorRole = "Storage Blob Data Contributor", "Storage Blob Delegator"

// responseError is an error response of the Blob service. It omits the body, which may quote the request's signature
// (AZURE-4).
type responseError struct {
	status          int
	code, requestID string
	date            string
}

func (e responseError) Error() string {
	text := strings.TrimSpace(fmt.Sprintf("status %d %s", e.status, e.code))
	if e.requestID != "" {
		text += " (request " + e.requestID + ")"
	}
	return text
}

// Unwrap returns the error of package blobs that the response means, or nil. See "Blob Storage error codes" in Azure's REST API
// reference.
func (e responseError) Unwrap() error {
	switch e.code {
	case "BlobNotFound":
		return blobs.ErrNotFound
	case "ContainerNotFound", "ContainerBeingDeleted":
		return s3.ErrNoBucket // says nothing about the key, which must not be marked lost
	case "InvalidBlockList":
		return blobs.ErrCorrupt
	case "Md5Mismatch":
		return errDamaged
	case "BlockCountExceedsLimit", "BlockListTooLong", "RequestEntityTooLargeBlockCountExceedsLimit":
		return blobs.ErrNoRoom
	}
	switch {
	case e.status == http.StatusNotImplemented:
		return blobs.ErrUnsupported
	case isTransient(e.status), e.status == http.StatusNotFound && e.code == "": // a proxy's 404 must not mark a blob lost (BLOB-7)
		return blobs.ErrUnavailable
	}
	return nil
}

func isTransient(status int) bool {
	return status == http.StatusRequestTimeout || status == http.StatusTooManyRequests || status >= http.StatusInternalServerError
}

// responseOf returns the error response in err, or the zero value.
func responseOf(err error) responseError {
	response, _ := errors.AsType[responseError](err)
	return response
}

// translateError maps the errors of the SDK and of ctx to the errors of package blobs.
func translateError(ctx context.Context, err error) error {
	if err == nil {
		return nil
	}
	if sdk, ok := errors.AsType[*azcore.ResponseError](err); ok {
		header := sdk.RawResponse.Header
		response := responseError{sdk.StatusCode, identifier(sdk.ErrorCode), identifier(header.Get("x-ms-request-id")), header.Get("Date")}
		if kind := response.Unwrap(); kind != nil {
			return fmt.Errorf("%v: %w", kind, response) //nolint:errorlint // response wraps kind
		}
		return response
	}
	switch {
	case errors.Is(context.Cause(ctx), objstore.ErrCallTimeout):
		// Do not wrap err: it is a context error and would be mistaken for cancellation by the caller.
		return fmt.Errorf("%w: %w: %v", blobs.ErrUnavailable, objstore.ErrCallTimeout, err) //nolint:errorlint // see above
	case ctx.Err() != nil:
		return fmt.Errorf("%w: %w", context.Cause(ctx), err)
	case errors.Is(err, blobs.ErrUnavailable), errors.Is(err, blobs.ErrCorrupt), errors.Is(err, blobs.ErrNotFound):
		return err
	case errors.As(err, new(*url.Error)), errors.As(err, new(net.Error)), errors.Is(err, io.ErrUnexpectedEOF):
		return fmt.Errorf("%w: %w%s", blobs.ErrUnavailable, err, connectionHint(err))
	}
	return err
}

// identifier returns text if it looks like an error code or a request ID, and "" otherwise.
func identifier(text string) string {
	if len(text) > 64 || strings.Trim(strings.ToLower(text), "abcdefghijklmnopqrstuvwxyz0123456789-") != "" {
		return ""
	}
	return text
}

// connectionHint returns advice, starting with a semicolon, on the settings that fix a connection error, or "".
func connectionHint(err error) string {
	var dns *net.DNSError
	switch {
	case errors.As(err, new(x509.UnknownAuthorityError)):
		return "; if you use a private CA, set cafile to the file with its certificate"
	case errors.As(err, new(x509.HostnameError)):
		return "; the host name in serviceurl must match the certificate"
	case errors.Is(err, http.ErrSchemeMismatch):
		return "; if the store uses plain HTTP, begin serviceurl with http://"
	case errors.As(err, &dns) && dns.IsNotFound:
		return "; check accountname and realm, or serviceurl if it is set"
	}
	return ""
}

const (
	hintRole = "access is denied: assign the role " + contributorRole +
		" to the identity; a new assignment can take 10 minutes to apply"
	hintImmutable = "the blob, container or account has an immutability policy or a legal hold: remove it, or use another container"
	hintToken     = "the identity's token was rejected: check that the identity and the storage account are in the same tenant"
)

// errorHints maps the error codes that affect all requests to advice for the operator.
var errorHints = map[string]string{
	"AuthenticationFailed": "the credentials were rejected: " +
		"check accountname and accountkey (after a rotation, update it and send SIGHUP), " +
		"and this machine's clock",
	"AuthorizationFailure": "the request was not authorized: " +
		"check accountkey, and that the storage account's firewall or private endpoint " +
		"admits this machine",
	"AuthorizationPermissionMismatch":    hintRole,
	"InvalidAuthenticationInfo":          hintToken,
	"KeyBasedAuthenticationNotPermitted": "the storage account does not allow access keys: set credentials.type to an identity",
	"InsufficientAccountPermissions":     "the storage account is read-only or disabled: check serviceurl and the account's state",
	"AccountIsDisabled":                  "the storage account is disabled: check its subscription",
	"AccountRequiresHttps":               "the storage account requires TLS: begin serviceurl with https://",
	"ContainerNotFound":                  "the container does not exist: create it, or correct container",
	"ContainerBeingDeleted":              "the container is being deleted: check container",
	"BlobArchived":                       "blobs are in the archive tier: rehydrate them, and remove the lifecycle rule that archives them",
	"BlobImmutableDueToPolicy":           hintImmutable,
	"BlobImmutableDueToLegalHold":        hintImmutable,
}

// Refusal returns advice for the operator if err indicates a problem that affects all requests, such as invalid credentials.
// It returns "" for errors that are specific to one request or have no known cause.
func Refusal(err error) string {
	if token, ok := errors.AsType[*tokenError](err); ok {
		return "this node gets no token: " + identityAdvice[token.kind]
	}
	switch response := responseOf(err); {
	case errors.Is(err, blobs.ErrUnsupported): // including a denied user delegation key, which only disables redirects
		return ""
	case errorHints[response.code] != "":
		return errorHints[response.code]
	case response.status == 0, response.Unwrap() != nil, response.status == http.StatusConflict,
		response.status == http.StatusPreconditionFailed, response.status == http.StatusRequestedRangeNotSatisfiable:
		return ""
	default:
		summary := strings.TrimSpace(fmt.Sprintf("the store responded with status %d %s", response.status, response.code))
		return summary + ": check accountname and serviceurl"
	}
}

// Denied reports whether err means that the identity lacks a role, as opposed to invalid credentials.
func Denied(err error) bool { return responseOf(err).code == "AuthorizationPermissionMismatch" }
