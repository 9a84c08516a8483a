package remotetest

import (
	"maps"
	"net/http"
	"net/http/httptest"
	"strconv"
	"time"
)

// Fault answers a request in the registry's place. next is the registry.
type Fault func(w http.ResponseWriter, req *http.Request, next http.Handler)

type planned struct {
	method, pathPart string
	// left is below 0 for a fault without end.
	left  int
	fault Fault
}

// Fail has a fault answer the next so many requests with a method, and a part in their path; with 0, all until it is undone.
// Empty strings fit all. Of several faults that fit, the oldest answers.
func (r *Registry) Fail(method, pathPart string, times int, f Fault) (undo func()) {
	defer r.lock()()
	p := &planned{method, pathPart, times, f}
	if times == 0 {
		p.left = -1
	}
	r.faults = append(r.faults, p)
	return func() {
		defer r.lock()()
		p.left = 0
	}
}

func instead(h http.HandlerFunc) Fault {
	return func(w http.ResponseWriter, req *http.Request, _ http.Handler) { h(w, req) }
}

// Status answers with an error as a registry words it.
func Status(status int) Fault {
	code := map[int]string{401: "UNAUTHORIZED", 403: "DENIED", 404: "NAME_UNKNOWN", 405: "UNSUPPORTED", 429: "TOOMANYREQUESTS"}[status]
	if code == "" {
		code = "UNKNOWN"
	}
	return func(w http.ResponseWriter, req *http.Request, _ http.Handler) {
		w.Header().Set("Docker-Distribution-Api-Version", "registry/2.0")
		refuse(status, code)(w, req)
	}
}

// Limit answers 429 with Retry-After, in whole seconds.
func Limit(retryAfter time.Duration) Fault {
	return func(w http.ResponseWriter, req *http.Request, next http.Handler) {
		w.Header().Set("Retry-After", strconv.Itoa(int(retryAfter.Seconds())))
		Status(http.StatusTooManyRequests)(w, req, next)
	}
}

// HTML answers with a web page, as a balancer or a captive portal does.
func HTML(status int) Fault {
	return instead(reply(status, "text/html; charset=utf-8", []byte("<html><body>Something went wrong</body></html>")))
}

// Full answers as distribution does whose disk is full.
func Full() Fault {
	return instead(refuseWith(http.StatusInternalServerError, "UNKNOWN", "write data: no space left on device"))
}

// Down breaks the connection without an answer.
func Down() Fault {
	return func(http.ResponseWriter, *http.Request, http.Handler) { panic(http.ErrAbortHandler) }
}

// Hang never answers.
func Hang() Fault {
	return func(_ http.ResponseWriter, req *http.Request, _ http.Handler) {
		<-req.Context().Done()
		panic(http.ErrAbortHandler)
	}
}

// Slow answers rightly, after a while.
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

// Before answers rightly, after a function has run that may change the registry.
func Before(f func()) Fault {
	return func(w http.ResponseWriter, req *http.Request, next http.Handler) {
		f()
		next.ServeHTTP(w, req)
	}
}

// headed sends the headers of the right answer, and answers its body.
func headed(w http.ResponseWriter, req *http.Request, next http.Handler) []byte {
	right := httptest.NewRecorder()
	next.ServeHTTP(right, req)
	maps.Copy(w.Header(), right.Header())
	w.WriteHeader(right.Code)
	return right.Body.Bytes()
}

// halved sends the first half of the right answer, and answers the second.
func halved(w http.ResponseWriter, req *http.Request, next http.Handler) []byte {
	body := headed(w, req, next)
	w.Write(body[:len(body)/2])
	_ = http.NewResponseController(w).Flush() // a client that has gone needs nothing
	return body[len(body)/2:]
}

// Half sends half of the body, and breaks the connection.
func Half() Fault {
	return func(w http.ResponseWriter, req *http.Request, next http.Handler) {
		halved(w, req, next)
		panic(http.ErrAbortHandler)
	}
}

// Stall sends half of the body, and the rest once release is closed.
func Stall(release <-chan struct{}) Fault {
	return func(w http.ResponseWriter, req *http.Request, next http.Handler) {
		rest := halved(w, req, next)
		select {
		case <-release:
			w.Write(rest)
		case <-req.Context().Done():
			panic(http.ErrAbortHandler)
		}
	}
}

// Lie sends the right headers, and a body that differs in one bit.
func Lie() Fault {
	return func(w http.ResponseWriter, req *http.Request, next http.Handler) {
		body := headed(w, req, next)
		if len(body) > 0 {
			body[len(body)/2] ^= 1
		}
		w.Write(body)
	}
}
