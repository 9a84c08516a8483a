package job

import (
	"net/http"
	"strconv"
	"time"
)

// maxRetryAfter limits the delay that another system can request.
const maxRetryAfter = time.Hour

// RetryAfter returns the delay in the value of a Retry-After header (RFC 9110, section 10.2.3), but at most an hour. It returns
// zero if the value is empty, malformed or in the past.
func RetryAfter(value string) time.Duration {
	if seconds, err := strconv.ParseUint(value, 10, 32); err == nil {
		return min(time.Duration(seconds)*time.Second, maxRetryAfter)
	}
	at, _ := http.ParseTime(value) // the zero time is in the past
	return min(max(time.Until(at), 0), maxRetryAfter)
}
