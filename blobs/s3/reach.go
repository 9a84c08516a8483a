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

// Unreachable says that nobody speaks at the endpoint as it is configured: the connection is refused, the scheme is the other
// one, or there is no such name. A server that is only slow, or a network that is away, is none of these.
func Unreachable(err error) bool {
	var name *net.DNSError
	return errors.Is(err, syscall.ECONNREFUSED) || errors.Is(err, http.ErrSchemeMismatch) || errors.As(err, &name) && name.IsNotFound
}

// mendOf names the settings that mend an error of the connection, after a semicolon; empty for one that passes by itself.
func mendOf(err error) string {
	var (
		stranger x509.UnknownAuthorityError
		other    x509.HostnameError
		name     *net.DNSError
	)
	switch {
	case errors.As(err, &stranger):
		return "; if you use a private CA, set cafile to the file with its certificate"
	case errors.As(err, &other):
		return "; the host name in regionendpoint must match the certificate"
	case errors.Is(err, http.ErrSchemeMismatch):
		return "; if the store uses plain HTTP, begin regionendpoint with http://, or set secure: false"
	case errors.As(err, &name) && name.IsNotFound:
		return "; check the host name in regionendpoint, or region if regionendpoint is not set"
	}
	return ""
}

// remember keeps the first error of a call that is repeated: one that runs out of time ends with no other word than that.
func remember(first *error) func(*s3.Options) {
	return func(o *s3.Options) {
		if r, ok := o.Retryer.(aws.RetryerV2); ok {
			o.Retryer = remembering{r, first}
		}
	}
}

type remembering struct {
	aws.RetryerV2
	first *error
}

// RetryDelay is asked before each repetition.
func (r remembering) RetryDelay(attempt int, err error) (time.Duration, error) {
	if *r.first == nil {
		*r.first = err
	}
	return r.RetryerV2.RetryDelay(attempt, err)
}
