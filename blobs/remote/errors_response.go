package remote

import (
	"bytes"
	"cmp"
	"encoding/json"
	"errors"
	"html"
	"net/http"
	"net/url"
	"regexp"
	"slices"
	"strings"
)

const (
	// maxQuote limits the characters of an upstream's text in a message that also gives advice.
	maxQuote = 160
	// minSignature is the length from which a value in a URL's query is treated as a secret.
	minSignature = 16
	// proxyAdvice follows an error that probably did not come from the registry.
	proxyAdvice = "check the URL and any proxy in front of the registry"
)

var (
	// markupPattern matches the parts of a web page that are not visible text.
	markupPattern = regexp.MustCompile(`(?is)<script.*?(</script>|$)|<style.*?(</style>|$)|<!--.*?(-->|$)|<[^>]*(>|$)`)
	// bucketMessagePattern matches the message of an object store, whose other elements repeat the request's signature.
	bucketMessagePattern = regexp.MustCompile(`(?s)<Error>.*?<Message>(.*?)</Message>`)
)

// contentType returns the media type of a response in lower case, without parameters.
func contentType(res *http.Response) string {
	t := res.Header.Get("Content-Type")
	if end := strings.IndexAny(t, ";,"); end >= 0 {
		t = t[:end]
	}
	return strings.ToLower(strings.TrimSpace(t))
}

func isHTML(res *http.Response) bool { return contentType(res) == "text/html" }

func isMarkup(body []byte) bool { return bytes.HasPrefix(bytes.TrimSpace(trimBOM(body)), []byte("<")) }

func trimBOM(body []byte) []byte { return bytes.TrimPrefix(body, []byte("\ufeff")) }

// htmlError reads and closes a web page that came in place of a registry's response, and returns an error that quotes it.
func (resp *response) htmlError() *Error {
	body, _ := resp.read(maxErrorBody) // the status suffices if the body cannot be read
	return resp.pageError(body)
}

func (resp *response) pageError(body []byte) *Error {
	e := &Error{
		Kind:    ErrUnavailable,
		Status:  resp.StatusCode,
		Message: "the response is a web page, not a registry response: " + proxyAdvice,
	}
	e.quote = resp.quote(body)
	if e.quote != "" {
		e.Message += "; the page says: " + e.quote
	}
	return e
}

// unexpected returns the error for a successful response whose body is not the expected document.
func (resp *response) unexpected(expected string, body []byte) *Error {
	if isHTML(resp.Response) && isMarkup(body) {
		return resp.pageError(body)
	}
	e := &Error{Kind: ErrUnavailable, Status: resp.StatusCode, Message: "the response is not " + expected}
	e.quote = resp.quote(body)
	if e.quote != "" {
		e.Message += ": " + e.quote
	} else if resp.ContentLength == 0 {
		e.Message += ": it is empty"
	}
	return e
}

// quote returns the message in a body, in a form that is safe to show.
func (resp *response) quote(body []byte) string {
	_, message, _ := parseErrorBody(body[:min(len(body), maxErrorBody)])
	return truncate(resp.redact(message), maxQuote)
}

// redact removes the request's secrets from text, including the signature of a redirect URL, and sanitizes it.
func (resp *response) redact(text string) string {
	secrets := slices.Clone(resp.secrets)
	for pair := range strings.SplitSeq(resp.from.RawQuery, "&") {
		name, value, _ := strings.Cut(pair, "=")
		if len(value) >= minSignature && !slices.Contains([]string{"scope", "service", "digest"}, name) {
			decoded, _ := url.QueryUnescape(value) // empty if the value is malformed
			secrets = append(secrets, value, decoded)
		}
	}
	for _, secret := range secrets {
		if secret != "" {
			text = strings.ReplaceAll(text, secret, "…")
		}
	}
	return sanitize(text)
}

// parseErrorBody returns the code and the message in an error body, which may be JSON, HTML, XML or plain text. hints is
// the part of a registry's own error that may identify its cause.
func parseErrorBody(body []byte) (code, message, hints string) {
	body = bytes.TrimSpace(trimBOM(body))
	if found := bucketMessagePattern.FindSubmatch(body); found != nil {
		return "", html.UnescapeString(string(found[1])), ""
	}
	switch {
	case isMarkup(body):
		return "", html.UnescapeString(markupPattern.ReplaceAllString(string(body), " ")), ""
	case bytes.IndexByte(body, 0) >= 0: // binary data
		return "", "", ""
	case !bytes.HasPrefix(body, []byte("{")):
		return "", string(body), ""
	}
	var parsed struct {
		Errors []struct {
			Code, Message string
			Detail        json.RawMessage
		}
		// Token servers and gateways use these fields.
		Details, Detail, Message, Error string
		Description                     string `json:"error_description"`
	}
	_ = json.Unmarshal(body, &parsed) // fields of other types stay empty
	if len(parsed.Errors) == 0 {
		return "", cmp.Or(parsed.Details, parsed.Description, parsed.Message, parsed.Detail, parsed.Error), parsed.Details
	}
	var parts []string
	for _, e := range parsed.Errors {
		var detail string
		_ = json.Unmarshal(e.Detail, &detail) // a structured detail only repeats the request
		parts = append(parts, e.Message, detail)
	}
	first := parsed.Errors[0]
	parts = slices.Compact(slices.DeleteFunc(parts, func(part string) bool { return part == "" }))
	return first.Code, strings.Join(parts, "; "), first.Message + string(first.Detail)
}

// readError reads and closes the body of an unsuccessful response, and converts it to an Error.
func (resp *response) readError() *Error {
	body, _ := resp.read(maxErrorBody) // the status suffices if the body cannot be read
	code, message, hints := parseErrorBody(body)
	e := &Error{
		Kind: kindOf(resp.StatusCode, code, strings.ToLower(hints)), Status: resp.StatusCode, Code: resp.redact(code),
		Wait: retryAfter(resp.Header), quote: resp.redact(message), unconditional: true, Written: resp.Header.Get("Pontoon-Written"),
	}
	e.Message = cmp.Or(e.quote, http.StatusText(e.Status))
	if !isHTML(resp.Response) || code != "" || errors.Is(e.Kind, ErrLimited) {
		return e
	}
	e.Message = resp.pageError(body).Message
	if errors.Is(e.Kind, ErrRejected) || (errors.Is(e.Kind, ErrUnsupported) && resp.method != http.MethodHead) {
		e.Kind = ErrUnavailable
	}
	return e
}
