package s3

import (
	"cmp"
	"errors"
	"fmt"
	"net/http"
	"strings"

	awshttp "github.com/aws/aws-sdk-go-v2/aws/transport/http"
)

// refusals are S3's error codes of answers that everybody would get, with what mends them ("Error responses" of the S3
// API reference, and those of its kin).
var refusals = map[string]string{
	"InvalidAccessKeyId":    stranger,
	"XAdminUserNotFound":    stranger, // versitygw's word, with 404
	"SignatureDoesNotMatch": "the secret key does not match the access key: if it was rotated, update secretkey and send SIGHUP",
	"ExpiredToken":          "the temporary credentials have expired: update them and send SIGHUP",
	"InvalidToken":          "the session token was rejected: update the credentials and send SIGHUP",
	"TokenRefreshRequired":  "the temporary credentials have expired: update them and send SIGHUP",
	"AccessDenied":          denied,
	"AllAccessDisabled":     denied,
	"AccountProblem":        "the provider reports a problem with the account: contact the provider",
	"InvalidPayer":          "the provider reports a problem with the account: contact the provider",
	"NoSuchBucket":          "the bucket no longer exists: check bucket and regionendpoint",
	"RequestTimeTooSkewed":  "the clocks of this machine and of the store differ too much: synchronize them (NTP)",
	"QuotaExceeded":         full,
	"XMinioStorageFull":     full,
	"InsufficientStorage":   full,
	"InvalidObjectState":    "the objects are in an archive storage class: check storageclass and the bucket's lifecycle rules",
	"InvalidBucketName":     "the bucket name is invalid: check bucket",
	"InvalidStorageClass":   "the storage class is not supported: check storageclass",
	"KMS.DisabledException": "the KMS key is disabled: check keyid",
	"BadRequest":            "the store could not parse the request: if it uses HTTPS, begin regionendpoint with https://", // a 400 without S3's words

	"SecondLevelDomainForbidden": noPath, // Alibaba's
	"PathStyleDomainForbidden":   noPath, // Tencent's
	"InvalidPathAccess":          noPath, // Volcengine's
}

const (
	stranger = "the access key is unknown: if it was rotated, update accesskey and secretkey and send SIGHUP"
	denied   = "access is denied: check the policies of the bucket and of the user that owns the access key"
	noPath   = "the store requires the bucket name in the host name: set forcepathstyle: false"
	encrypts = "the store cannot use the requested encryption: check encrypt and keyid"
	full     = "the store is full, or a quota is exceeded: raise it, or see `pontoon gc run`"
)

// Refusal says in a sentence what to mend when an error is the server's answer to everybody; empty for one that is of a
// single request, or that says nothing.
func Refusal(err error) string {
	if err == nil {
		return ""
	}
	code, status := codeOf(err)
	switch code {
	case "AuthorizationHeaderMalformed", "PermanentRedirect", "IllegalLocationConstraintException":
		if is := regionOf(err); is != "" {
			return "region does not match the bucket: set region: " + is
		}
		return "region does not match the bucket: " + cmp.Or(messageOf(err), "check region")
	}
	if refusesEncryption(err) {
		return encrypts
	}
	if text := refusals[code]; text != "" {
		return text
	}
	switch {
	case status == http.StatusUnauthorized, status == http.StatusForbidden:
		return denied // a HEAD has no words
	case status == http.StatusInsufficientStorage:
		return full
	case errors.Is(err, errNoKeys):
		return "this node has no credentials: set accesskey and secretkey, or check the AWS SDK credential chain"
	case ofOneRequest(code, status):
		return ""
	}
	return fmt.Sprintf("the store responded with %s (%d): %s", code, status, cmp.Or(messageOf(err), "no reason given"))
}

// ofOneRequest says that an answer is no refusal of everybody: no 4xx, one that blobs has an error for, such as a missing
// key, or a condition that does not hold.
func ofOneRequest(code string, status int) bool {
	switch status {
	case http.StatusMethodNotAllowed, http.StatusConflict, http.StatusPreconditionFailed, http.StatusRequestedRangeNotSatisfiable:
		return true
	}
	return status < http.StatusBadRequest || status >= http.StatusInternalServerError || kindOf(code, status) != nil
}

// regionOf is the region that the server says the bucket is in, if it does.
func regionOf(err error) string {
	var answer *awshttp.ResponseError
	if !errors.As(err, &answer) || answer.HTTPResponse() == nil {
		return ""
	}
	return answer.HTTPResponse().Header.Get("X-Amz-Bucket-Region")
}

// refusesEncryption says that a server without keys was asked to encrypt. MinIO answers that with the code of a function that it lacks.
func refusesEncryption(err error) bool {
	text := messageOf(err)
	return hasStatus(err, http.StatusNotImplemented) && (strings.Contains(text, "encryption") || strings.Contains(text, "kms"))
}
