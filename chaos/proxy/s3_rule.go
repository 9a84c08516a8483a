package proxy

import (
	"errors"
	"fmt"
	"net/http"
	"regexp"
	"slices"
	"time"
)

// Deed is a kind of fault that is injected into an S3 request.
type Deed string

// The kinds of fault. In the comments, For refers to Effect.For.
const (
	Refuse   Deed = "refuse"    // not executed; responds with the error Effect.Code (default SlowDown)
	Hang     Deed = "hang"      // not executed; reset after For or when the rule is removed (For 0: only then)
	Lose     Deed = "lose"      // executed, but the response is dropped; reset after For
	Late     Deed = "late"      // executed after For, even if the client has disconnected
	LateLost Deed = "late-lost" // reset immediately, then executed after For
	Twice    Deed = "twice"     // served normally, then executed again after For
	Truncate Deed = "truncate"  // executed; the connection ends halfway through the response body
	Corrupt  Deed = "corrupt"   // executed; one bit of the response body is flipped
	Stale    Deed = "stale"     // a list request gets the cached response to an earlier identical request
	Lag      Deed = "lag"       // executed after For, unless it has no body and the client has disconnected
)

// Effect is a fault and its parameters.
type Effect struct {
	Do   Deed
	For  time.Duration
	Code string // for Refuse: the S3 error code
	Bare bool   // for Corrupt: remove the checksum headers, as if the server did not support them
}

// Rule selects the requests that an effect applies to. Zero-valued fields match all requests.
type Rule struct {
	Name       string // the rule's key in S3.Counts
	Node       string
	Method     string
	Operations []Operation
	Keys       *regexp.Regexp

	Chance float64 // probability of affecting a matching request, from 0 to 1; 0 means always
	After  int     // number of matching requests to skip first
	Times  int     // maximum number of requests to affect; 0 means unlimited
	Effect Effect
}

// errorOf returns S3's HTTP status and message for an error code. The status is 0 for an unsupported code.
func errorOf(code string) (status int, message string) {
	switch code {
	case "SlowDown":
		return http.StatusServiceUnavailable, "Please reduce your request rate."
	case "ServiceUnavailable":
		return http.StatusServiceUnavailable, "Service is unable to handle request."
	case "InternalError":
		return http.StatusInternalServerError, "We encountered an internal error. Please try again."
	case "RequestTimeout":
		return http.StatusBadRequest, "Your socket connection to the server was not read from or written to within the timeout period."
	case "AccessDenied":
		return http.StatusForbidden, "Access Denied"
	case "ExpiredToken":
		return http.StatusBadRequest, "The provided token has expired."
	case "RequestTimeTooSkewed":
		return http.StatusForbidden, "The difference between the request time and the server's time is too large."
	}
	return 0, ""
}

func (d Deed) isValid() bool {
	switch d {
	case Refuse, Hang, Lose, Late, LateLost, Twice, Truncate, Corrupt, Stale, Lag:
		return true
	}
	return false
}

// Validate returns an error if the rule is invalid.
func (r *Rule) Validate() error {
	switch {
	case r.Name == "":
		return errors.New("rule: name must not be empty: its counts have no place")
	case r.Chance < 0 || r.Chance > 1:
		return fmt.Errorf("rule %s: chance is %v, must be 0 to 1", r.Name, r.Chance)
	case r.After < 0 || r.Times < 0:
		return fmt.Errorf("rule %s: after is %d and times %d, must not be negative", r.Name, r.After, r.Times)
	case !r.Effect.Do.isValid():
		return fmt.Errorf("rule %s: effect does %q, must be one of the deeds", r.Name, r.Effect.Do)
	case r.Effect.For < 0:
		return fmt.Errorf("rule %s: effect lasts %v, must not be negative", r.Name, r.Effect.For)
	}
	if status, _ := errorOf(r.Effect.Code); r.Effect.Code != "" && status == 0 {
		return fmt.Errorf("rule %s: code %s is none that is known", r.Name, r.Effect.Code)
	}
	return nil
}

// matches reports whether the rule selects the request.
func (r *Rule) matches(q *request) bool {
	return (r.Node == "" || r.Node == q.node) &&
		(r.Method == "" || r.Method == q.Method) &&
		(len(r.Operations) == 0 || slices.Contains(r.Operations, q.operation)) &&
		(r.Keys == nil || r.Keys.MatchString(q.key))
}

// activeRule is an installed rule.
type activeRule struct {
	Rule
	removed chan struct{} // closed when the rule is removed
	matched int           // matched and fired are guarded by S3.mu
	fired   int
}

// Count holds a rule's statistics.
type Count struct {
	Met     int64 // requests that matched
	Fired   int64 // requests that were affected
	TooBig  int64 // requests left unaffected because their body could not be buffered
	Dropped int64 // delayed requests not executed because the proxy closed or the server did not respond
}
