package denials

import (
	"net"
	"net/http"
	"strings"

	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/pontoon-registry/pontoon/api/redact"
	"github.com/pontoon-registry/pontoon/meta"
	auditv1 "github.com/pontoon-registry/pontoon/proto/pontoon/audit/v1"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// maxReason and maxText limit the bytes of a reason and of each other text.
const maxReason, maxText = 1500, 255

const causeOther = "other"

// findAdmins ends the advice that refers to a project's admins.
const findAdmins = " Members see the admins in `pontoon project show PROJECT`, and under My access in the console."

// advice says what to do about each cause.
var advice = map[string]string{
	"login": "Check the user name and the password or secret, and log in again. Replace a secret that has expired or was revoked.",
	"permission": "Check the repository name. Ask an admin of the project for a role: " +
		"viewer to pull, developer to push, maintainer to delete. If the reason names a token's limit, use another token." + findAdmins,
	"immutable": "The tag or image is protected. Push under a new tag, " +
		"or ask an admin of the project to change the protection." + findAdmins,
	"quota": "Delete images that are no longer needed, or ask a registry admin to raise the project's quota.",
	"policy": "Follow the reason: sign the image with a trusted key, or fix its vulnerabilities. " +
		"An admin of the project can tell you which policy applies." + findAdmins,
	"pending": "The image is still being verified or scanned. Try again in a moment.",
	"frozen":  "The repository is frozen or the registry is read-only. Try again when that ends.",
	"proxy": "This repository is a pull-through cache. Push to another repository. " +
		"For a pull, ask an admin which images the cache allows.",
	"rate_limit": "Too many requests were sent. Wait a minute, and send fewer requests.",
	causeOther:   "Correct the request as the reason says. If you need help, give the request ID to a registry admin.",
}

// describe converts the audit record of a failed request. It returns nil for a failure that is no denial, such as a
// server error or an upload that the client restarts by itself.
func describe(r *auditv1.Record, failure *meta.Error) *auditv1.Denial {
	noun, operation, _ := strings.Cut(r.GetAction(), ".")
	switch operation {
	case "":
		operation = noun
	case "head":
		operation = "check"
	}
	cause, status := causeOf(operation, failure), int(r.GetStatus())
	rejected := status == http.StatusForbidden || status == http.StatusMethodNotAllowed || status == http.StatusRequestEntityTooLarge
	serverError := status >= http.StatusInternalServerError && cause != "pending"
	routine := cause == causeOther && !rejected && (operation != "push" || noun == "blob")
	if serverError || routine {
		return nil
	}
	d := &auditv1.Denial{
		Time: timestamppb.Now(), Operation: operation, Cause: cause, Status: int32(status), Count: 1,
		Repository: clean(r.GetRepository(), maxText), Reason: clean(failure.Message, maxReason), Ip: r.GetIp(),
		UserAgent: clean(r.GetUserAgent(), maxText), RequestId: r.GetRequestId(), Credential: r.GetCredential(),
	}
	if host, _, err := net.SplitHostPort(r.GetIp()); err == nil {
		d.Ip = host
	}
	if len(r.GetTags()) > 0 {
		d.Reference = clean(r.GetTags()[0], maxText)
	} else if noun == "manifest" { // without their digests, the layers of a push are merged into one denial
		d.Reference = clean(r.GetDigest(), maxText)
	}
	return d
}

// clean returns a copy of a text as one line of valid UTF-8, without secrets.
func clean(text string, limit int) string {
	return strings.Clone(meta.Line(strings.ToValidUTF8(redact.Text(text), "?"), limit))
}

func causeOf(operation string, e *meta.Error) string {
	switch {
	case e.Kind == metav1.Kind_KIND_QUOTA && e.Noun == metav1.Noun_NOUN_PROJECT:
		return "quota"
	case e.Kind == metav1.Kind_KIND_QUOTA:
		return "rate_limit"
	case operation == "login":
		return "login"
	case e.Kind == metav1.Kind_KIND_PENDING:
		return "pending"
	case e.Kind == metav1.Kind_KIND_IMMUTABLE, e.Noun == metav1.Noun_NOUN_PIN:
		return "immutable"
	case e.Noun == metav1.Noun_NOUN_VERDICT:
		return "policy"
	case e.Kind == metav1.Kind_KIND_FROZEN, e.Noun == metav1.Noun_NOUN_FREEZE:
		return "frozen"
	case e.Noun == metav1.Noun_NOUN_PROXY:
		return "proxy"
	case e.Kind == metav1.Kind_KIND_DENIED && e.Noun == metav1.Noun_NOUN_POLICY:
		return "permission"
	}
	return causeOther
}
