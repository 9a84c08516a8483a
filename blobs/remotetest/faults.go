package remotetest

import (
	"maps"
	"net/http"
	"net/http/httptest"
	"strconv"
	"time"
)

// Fault handles a request in place of the registry. next is the registry's normal handler.
type Fault func(w http.ResponseWriter, req *http.Request, next http.Handler)

type plannedFault struct {
	method, pathPart string
	// left is the number of requests that remain to be affected, or negative for unlimited.
	left  int
	fault Fault
}

// Fail applies f to the next times requests that have the given method and contain pathPart in their path. If times is 0,
// it applies until undo is called. Empty strings match all requests. If several faults match, the oldest applies.
func (r *Registry) Fail(method, pathPart string, times int, f Fault) (undo func()) {
	defer r.lock()()
	p := &plannedFault{method, pathPart, times, f}
	if times == 0 {
		p.left = -1
	}
	r.faults = append(r.faults, p)
	return func() {
		defer r.lock()()
		p.left = 0
	}
}

func handlerFault(h http.HandlerFunc) Fault {
	return func(w http.ResponseWriter, req *http.Request, _ http.Handler) { h(w, req) }
}

// Status responds with the given status and a registry error body.
func Status(status int) Fault {
	code := map[int]string{401: "UNAUTHORIZED", 403: "DENIED", 404: "NAME_UNKNOWN", 405: "UNSUPPORTED", 429: "TOOMANYREQUESTS"}[status]
	if code == "" {
		code = "UNKNOWN"
	}
	return func(w http.ResponseWriter, req *http.Request, _ http.Handler) {
		w.Header().Set("Docker-Distribution-Api-Version", "registry/2.0")
		errorHandler(status, code)(w, req)
	}
}

// Limit responds with 429 and a Retry-After header in whole seconds.
func Limit(retryAfter time.Duration) Fault {
	return func(w http.ResponseWriter, req *http.Request, next http.Handler) {
		w.Header().Set("Retry-After", strconv.Itoa(int(retryAfter.Seconds())))
		Status(http.StatusTooManyRequests)(w, req, next)
	}
}

// HTML responds with a web page, as a load balancer or captive portal does.
func HTML(status int) Fault {
	return handlerFault(reply(status, "text/html; charset=utf-8", []byte("<html><body>Something went wrong</body></html>")))
}

// Full responds as Distribution does when its disk is full.
func Full() Fault {
	return handlerFault(errorHandlerWithMessage(http.StatusInternalServerError, "UNKNOWN", "write data: no space left on device"))
}

// Down aborts the connection without responding.
func Down() Fault {
	return func(http.ResponseWriter, *http.Request, http.Handler) { panic(http.ErrAbortHandler) }
}

// Hang never responds.
func Hang() Fault {
	return func(_ http.ResponseWriter, req *http.Request, _ http.Handler) {
		<-req.Context().Done()
		panic(http.ErrAbortHandler)
	}
}

// Slow responds normally after the delay d.
func Slow(d time.Duration) Fault {
	return func(w http.ResponseWriter, req *http.Request, next http.Handler) {
		select {
		case <-time.After(d):
			next.ServeHTTP(w, req)
		case <-req.Context().Done():
			panic(http.ErrAbortHandler)
		}
	}
}

// Before calls f, which may modify the registry, and then responds normally.
func Before(f func()) Fault {
	return func(w http.ResponseWriter, req *http.Request, next http.Handler) {
		f()
		next.ServeHTTP(w, req)
	}
}

// sendHeaders sends the headers of the normal response and returns its body.
func sendHeaders(w http.ResponseWriter, req *http.Request, next http.Handler) []byte {
	recorder := httptest.NewRecorder()
	next.ServeHTTP(recorder, req)
	maps.Copy(w.Header(), recorder.Header())
	w.WriteHeader(recorder.Code)
	return recorder.Body.Bytes()
}

// sendFirstHalf sends the first half of the normal response's body and returns the second half.
func sendFirstHalf(w http.ResponseWriter, req *http.Request, next http.Handler) []byte {
	body := sendHeaders(w, req, next)
	w.Write(body[:len(body)/2])
	_ = http.NewResponseController(w).Flush() // fails only if the client has disconnected
	return body[len(body)/2:]
}

// Half sends half of the body and then aborts the connection.
func Half() Fault {
	return func(w http.ResponseWriter, req *http.Request, next http.Handler) {
		sendFirstHalf(w, req, next)
		panic(http.ErrAbortHandler)
	}
}

// Stall sends half of the body, and the rest once release is closed.
func Stall(release <-chan struct{}) Fault {
	return func(w http.ResponseWriter, req *http.Request, next http.Handler) {
		rest := sendFirstHalf(w, req, next)
		select {
		case <-release:
			w.Write(rest)
		case <-req.Context().Done():
			panic(http.ErrAbortHandler)
		}
	}
}

// Lie sends the correct headers and a body with one bit flipped.
func Lie() Fault {
	return func(w http.ResponseWriter, req *http.Request, next http.Handler) {
		body := sendHeaders(w, req, next)
		if len(body) > 0 {
			body[len(body)/2] ^= 1
		}
		w.Write(body)
	}
}
