package s3

import (
	"crypto/x509"
	"errors"
	"net"
	"net/http"
	"syscall"
	"time"

	"github.com/aws/aws-sdk-go-v2/aws"
	"github.com/aws/aws-sdk-go-v2/service/s3"
)

// Unreachable reports whether err suggests a misconfigured endpoint: the connection was refused, the scheme is wrong, or
// the host name does not exist. It is false for a slow server or a network outage.
func Unreachable(err error) bool {
	var dnsErr *net.DNSError
	return errors.Is(err, syscall.ECONNREFUSED) || errors.Is(err, http.ErrSchemeMismatch) || (errors.As(err, &dnsErr) && dnsErr.IsNotFound)
}

// connectionHint returns advice, starting with a semicolon, on the settings that fix a connection error. It returns "" if
// no setting applies.
func connectionHint(err error) string {
	var (
		unknownCA x509.UnknownAuthorityError
		hostErr   x509.HostnameError
		dnsErr    *net.DNSError
	)
	switch {
	case errors.As(err, &unknownCA):
		return "; if you use a private CA, set cafile to the file with its certificate"
	case errors.As(err, &hostErr):
		return "; the host name in regionendpoint must match the certificate"
	case errors.Is(err, http.ErrSchemeMismatch):
		return "; if the store uses plain HTTP, begin regionendpoint with http://, or set secure: false"
	case errors.As(err, &dnsErr) && dnsErr.IsNotFound:
		return "; check the host name in regionendpoint, or region if regionendpoint is not set"
	}
	return ""
}

// recordFirstError stores the first error of a retried call in first. If the call times out, its own error reports only
// the timeout.
func recordFirstError(first *error) func(*s3.Options) {
	return func(o *s3.Options) {
		if r, ok := o.Retryer.(aws.RetryerV2); ok {
			o.Retryer = firstErrorRetryer{r, first}
		}
	}
}

type firstErrorRetryer struct {
	aws.RetryerV2
	first *error
}

// RetryDelay is called before each retry.
func (r firstErrorRetryer) RetryDelay(attempt int, err error) (time.Duration, error) {
	if *r.first == nil {
		*r.first = err
	}
	return r.RetryerV2.RetryDelay(attempt, err)
}
