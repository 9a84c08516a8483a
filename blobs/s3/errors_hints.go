package s3

import (
	"cmp"
	"errors"
	"fmt"
	"net/http"
	"strings"

	awshttp "github.com/aws/aws-sdk-go-v2/aws/transport/http"
)

// errorHints maps the S3 error codes that affect all requests to advice for the operator. The codes come from "Error
// responses" in the S3 API reference and from compatible services.
var errorHints = map[string]string{
	"InvalidAccessKeyId":    hintUnknownKey,
	"XAdminUserNotFound":    hintUnknownKey, // versitygw, with status 404
	"SignatureDoesNotMatch": "the secret key does not match the access key: if it was rotated, update secretkey and send SIGHUP",
	"ExpiredToken":          "the temporary credentials have expired: update them and send SIGHUP",
	"InvalidToken":          "the session token was rejected: update the credentials and send SIGHUP",
	"TokenRefreshRequired":  "the temporary credentials have expired: update them and send SIGHUP",
	"AccessDenied":          hintDenied,
	"AllAccessDisabled":     hintDenied,
	"AccountProblem":        "the provider reports a problem with the account: contact the provider",
	"InvalidPayer":          "the provider reports a problem with the account: contact the provider",
	"NoSuchBucket":          "the bucket no longer exists: check bucket and regionendpoint",
	"RequestTimeTooSkewed":  "the clocks of this machine and of the store differ too much: synchronize them (NTP)",
	"QuotaExceeded":         hintFull,
	"XMinioStorageFull":     hintFull,
	"InsufficientStorage":   hintFull,
	"InvalidObjectState":    "the objects are in an archive storage class: check storageclass and the bucket's lifecycle rules",
	"InvalidBucketName":     "the bucket name is invalid: check bucket",
	"InvalidStorageClass":   "the storage class is not supported: check storageclass",
	"KMS.DisabledException": "the KMS key is disabled: check keyid",
	// A 400 without an S3 error code.
	"BadRequest": "the store could not parse the request: if it uses HTTPS, begin regionendpoint with https://",

	"XMinioAdminBucketQuotaExceeded": hintFull,

	"SecondLevelDomainForbidden": hintNoPathStyle, // Alibaba
	"PathStyleDomainForbidden":   hintNoPathStyle, // Tencent
	"InvalidPathAccess":          hintNoPathStyle, // Volcengine
}

const (
	hintUnknownKey  = "the access key is unknown: if it was rotated, update accesskey and secretkey and send SIGHUP"
	hintDenied      = "access is denied: check the policies of the bucket and of the user that owns the access key"
	hintNoPathStyle = "the store requires the bucket name in the host name: set forcepathstyle: false"
	hintEncryption  = "the store cannot use the requested encryption: check encrypt and keyid"
	hintFull        = "the store is full, or a quota is exceeded: raise it, or see `pontoon gc run`. " +
		"In a versioned bucket, deleted objects use space until their versions expire"
)

// Refusal returns advice for the operator if err indicates a problem that affects all requests, such as invalid
// credentials. It returns "" for errors that are specific to one request or have no known cause.
func Refusal(err error) string {
	if err == nil {
		return ""
	}
	code, status := codeOf(err)
	switch code {
	case "AuthorizationHeaderMalformed", "PermanentRedirect", "IllegalLocationConstraintException":
		if region := regionOf(err); region != "" {
			return "region does not match the bucket: set region: " + region
		}
		return "region does not match the bucket: " + cmp.Or(messageOf(err), "check region")
	}
	if isEncryptionUnsupported(err) {
		return hintEncryption
	}
	if text := errorHints[code]; text != "" {
		return text
	}
	switch {
	case status == http.StatusUnauthorized, status == http.StatusForbidden:
		return hintDenied // a HEAD response has no error code
	case status == http.StatusInsufficientStorage:
		return hintFull
	case errors.Is(err, errNoCredentials):
		return "this node has no credentials: set accesskey and secretkey, or check the AWS SDK credential chain"
	case isRequestSpecific(code, status):
		return ""
	}
	return fmt.Sprintf("the store responded with %s (%d): %s", code, status, cmp.Or(messageOf(err), "no reason given"))
}

// isRequestSpecific reports whether a response does not indicate a general rejection: it is not a 4xx, it has a sentinel
// error (such as a missing key), or it concerns the request's method, precondition or range.
func isRequestSpecific(code string, status int) bool {
	switch status {
	case http.StatusMethodNotAllowed, http.StatusConflict, http.StatusPreconditionFailed, http.StatusRequestedRangeNotSatisfiable:
		return true
	}
	return status < http.StatusBadRequest || status >= http.StatusInternalServerError || sentinelFor(code, status) != nil
}

// regionOf returns the bucket's region from an error response, or "" if there is none.
func regionOf(err error) string {
	var respErr *awshttp.ResponseError
	if !errors.As(err, &respErr) || respErr.HTTPResponse() == nil {
		return ""
	}
	return respErr.HTTPResponse().Header.Get("X-Amz-Bucket-Region")
}

// isEncryptionUnsupported reports whether err means that the server has no keys for the requested encryption. MinIO
// reports this as NotImplemented.
func isEncryptionUnsupported(err error) bool {
	text := messageOf(err)
	return hasStatus(err, http.StatusNotImplemented) && (strings.Contains(text, "encryption") || strings.Contains(text, "kms"))
}
