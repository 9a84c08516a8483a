package blobstest

import (
	"bytes"
	"encoding/xml"
	"fmt"
	"io"
	"maps"
	"net/http"
	"slices"
	"strings"
	"time"
)

// dialect simulates one documented deviation of an S3 service. The real server provides all other behavior.
type dialect struct {
	name string
	// description says which services behave this way.
	description string
	// onRequest intercepts a request and reports whether it has responded. If it modifies the request, it must set
	// x.changed.
	onRequest func(x *exchange, w http.ResponseWriter, r *http.Request) bool
	// onResponse, if set, modifies the real server's response.
	onResponse func(x *exchange, resp *http.Response) error
}

// dialects lists all dialects. Speak accepts their names and those of services.
var dialects = []dialect{
	{
		name:        "composite-bare",
		description: "Amazon S3 answered a Range over a whole object of several parts with the sum of their sums, but without its -N.",
		onRequest:   requestChecksums, onResponse: stripCompositeSuffix,
	}, {
		name:        "range-sum",
		description: "Ceph Squid answered a Range with the checksum of the whole object.",
		onRequest:   requestChecksums, onResponse: addWholeObjectChecksum,
	}, {
		name:        "bare-etags",
		description: "Ceph RGW and DigitalOcean Spaces answer ETags in quotes, and find only one without quotes equal in If-Match.",
		onRequest: func(x *exchange, _ http.ResponseWriter, r *http.Request) bool {
			if strings.Contains(r.Header.Get("If-Match"), `"`) {
				x.setHeader(r, "If-Match", `"00000000000000000000000000000000"`)
			}
			return false
		},
	}, {
		name:        "need-md5",
		description: "MinIO before 2025, StorageGRID and Dell ECS delete several objects only with Content-MD5.",
		onRequest: func(_ *exchange, w http.ResponseWriter, r *http.Request) bool {
			return isDelete(r) && r.Header.Get("Content-Md5") == "" &&
				writeError(w, http.StatusBadRequest, "MissingContentMD5", "Missing required header for this request: Content-Md5.")
		},
	}, {
		name:        "no-chunks",
		description: "Akamai and Storj know no aws-chunked bodies, nor checksums behind them.",
		onRequest: func(_ *exchange, w http.ResponseWriter, r *http.Request) bool {
			return isChunked(r) && writeError(w, http.StatusNotImplemented, "NotImplemented",
				"A header you provided implies functionality that is not implemented.")
		},
	}, {
		name:        "chunks-stored",
		description: "SeaweedFS stored the framing of aws-chunked bodies as if it were content.",
		onRequest: func(x *exchange, _ http.ResponseWriter, r *http.Request) bool {
			if isChunked(r) {
				for _, name := range []string{"Content-Encoding", "X-Amz-Trailer", "X-Amz-Decoded-Content-Length"} {
					x.setHeader(r, name, "")
				}
				x.setHeader(r, "X-Amz-Content-Sha256", unsignedPayload)
			}
			return false
		},
	}, {
		name:        "equal-parts",
		description: "Cloudflare R2 wants all parts of one size, but for the last, which is no larger.",
		onRequest:   requireEqualParts,
	}, {
		name:        "all-parts",
		description: "Ceph RGW completes an upload only with all the parts that were uploaded.",
		onRequest:   requireAllParts,
	}, {
		name:        "plain-part-list",
		description: "Swift 2.30 ignores the headers of checksums, and rejects checksums in the list of parts.",
		onRequest:   rejectListedChecksums,
	}, {
		name:        "slow-key",
		description: "Cloudflare R2 takes one write a second to a key.",
		onRequest: func(x *exchange, w http.ResponseWriter, r *http.Request) bool {
			return isPut(r) && x.proxy.wasJustWritten(r.URL.Path) &&
				writeError(w, http.StatusTooManyRequests, "TooManyRequests", "Reduce your request rate for the same object.")
		},
		onResponse: func(x *exchange, resp *http.Response) error {
			if isPut(resp.Request) && resp.StatusCode == http.StatusOK {
				x.proxy.recordWrite(resp.Request.URL.Path)
			}
			return nil
		},
	}, {
		name:        "no-sums",
		description: "Backblaze B2 refuses requests with the headers of checksums.",
		onRequest: func(_ *exchange, w http.ResponseWriter, r *http.Request) bool {
			name := firstChecksumHeader(r)
			return name != "" && writeError(w, http.StatusBadRequest, "InvalidArgument",
				fmt.Sprintf("Unsupported header '%s' received for this API call.", name))
		},
	}, {
		name:        "sums-break-signatures",
		description: "Google Cloud Storage finds that the signature does not match where a request has the headers of checksums.",
		onRequest: func(_ *exchange, w http.ResponseWriter, r *http.Request) bool {
			return firstChecksumHeader(r) != "" && writeError(w, http.StatusForbidden, "SignatureDoesNotMatch", "Invalid argument.")
		},
	}, {
		name:        "no-conditions",
		description: "Backblaze B2 and Swift 2.30 have no conditional writes, and say so.",
		onRequest:   rejectConditions,
	}, {
		name:        "conditions-ignored",
		description: "Garage, SeaweedFS up to 3.96 and Google's XML API take a conditional write and ignore the condition.",
		onRequest:   ignoreConditions,
	}, {
		name:        "conditions-early",
		description: "SeaweedFS 3.97 to 4.16 looks at the condition when a write begins, so that all take effect that begin together.",
		onRequest:   checkConditionEarly,
	}, {
		name: "oss-forbid-overwrite",
		description: "Alibaba OSS rejects conditional writes (github.com/tobi/walgit/issues/67), " +
			"but can create an object only if it is absent.",
		onRequest: func(x *exchange, w http.ResponseWriter, r *http.Request) bool {
			return rejectConditions(x, w, r) || forbidOverwrite("X-Oss-Forbid-Overwrite")(x, w, r)
		},
		onResponse: reportFileAlreadyExists,
	}, {
		name: "cos-forbid-overwrite",
		description: "Tencent COS can create an object only if it is absent. " +
			"Its PutObject documents no other condition, so this dialect ignores them.",
		onRequest: func(x *exchange, w http.ResponseWriter, r *http.Request) bool {
			return ignoreConditions(x, w, r) || forbidOverwrite("X-Cos-Forbid-Overwrite")(x, w, r)
		},
		onResponse: reportFileAlreadyExists,
	}, {
		name:        "no-if-match",
		description: "A server may enforce If-None-Match but reject If-Match.",
		onRequest: func(x *exchange, w http.ResponseWriter, r *http.Request) bool {
			return r.Header.Get("If-Match") != "" && rejectConditions(x, w, r)
		},
	}, {
		name:        "encoding-changed",
		description: "Google Cloud Storage changes Accept-Encoding before it compares signatures.",
		onRequest: func(_ *exchange, w http.ResponseWriter, r *http.Request) bool {
			return strings.Contains(r.Header.Get("Authorization"), "accept-encoding") &&
				writeError(w, http.StatusForbidden, "SignatureDoesNotMatch", "The signatures differ.")
		},
	}, {
		name:        "no-bulk-delete",
		description: "Google Cloud Storage had no call that deletes several objects until 2026, and said so with 400.",
		onRequest: func(_ *exchange, w http.ResponseWriter, r *http.Request) bool {
			return isDelete(r) && writeError(w, http.StatusBadRequest, "NotImplemented",
				"A header or query you provided requested a function that is not implemented.")
		},
	}, {
		name:        "error-in-200",
		description: "Amazon S3 may answer 200 to the completion of an upload, then white space for as long as it takes, then an error.",
		onRequest: func(x *exchange, w http.ResponseWriter, r *http.Request) bool {
			if !isComplete(r) || !x.proxy.firstTime(r.URL.RawQuery) {
				return false
			}
			_, _ = io.Copy(io.Discard, r.Body)
			return writeError(w, http.StatusOK, "InternalError", "We encountered an internal error. Please try again.")
		},
	}, {
		name:        "short-pages",
		description: "A server may list fewer keys at once than it was asked for.",
		onRequest: func(x *exchange, _ http.ResponseWriter, r *http.Request) bool {
			query := r.URL.Query()
			if r.Method == http.MethodGet && (query.Has("list-type") || query.Has("uploads")) {
				query.Set("max-keys", "2")
				query.Set("max-uploads", "1")
				r.URL.RawQuery = query.Encode()
				x.changed = true
			}
			return false
		},
	},
}

// services maps each S3 service to its dialects.
var services = map[string][]string{
	"amazon":      {"composite-bare", "error-in-200"},
	"ceph":        {"range-sum", "bare-etags", "short-pages", "all-parts"},
	"spaces":      {"bare-etags"},
	"minio-2024":  {"need-md5"},
	"storagegrid": {"need-md5"},
	"r2":          {"equal-parts", "slow-key", "composite-bare"},
	"b2":          {"no-sums", "no-conditions"},
	"akamai":      {"no-chunks"},
	"seaweedfs":   {"chunks-stored", "conditions-ignored"},
	"seaweedfs-4": {"conditions-early"},
	"oss":         {"no-chunks", "need-md5", "oss-forbid-overwrite"},
	"cos":         {"need-md5", "cos-forbid-overwrite"},
	"swift":       {"plain-part-list", "no-conditions"},
	"garage":      {"conditions-ignored"},
	"babel": { // all dialects that can be combined and still support the ownership marker; those that reject headers come first
		"no-sums", "range-sum", "composite-bare", "bare-etags", "need-md5", "no-chunks",
		"encoding-changed", "no-bulk-delete", "error-in-200", "short-pages",
	},
	"google": {"encoding-changed", "sums-break-signatures", "no-bulk-delete", "conditions-ignored"},
}

// unsignedPayload is the payload hash of a request whose body is not signed.
const unsignedPayload = "UNSIGNED-PAYLOAD"

func isDelete(r *http.Request) bool {
	return r.Method == http.MethodPost && r.URL.Query().Has("delete")
}

func isComplete(r *http.Request) bool {
	return r.Method == http.MethodPost && r.URL.Query().Has("uploadId")
}

// isPut reports whether r stores a whole object, as opposed to a part.
func isPut(r *http.Request) bool {
	return r.Method == http.MethodPut && !r.URL.Query().Has("partNumber")
}

func isConditional(r *http.Request) bool {
	return r.Method == http.MethodPut && (r.Header.Get("If-Match") != "" || r.Header.Get("If-None-Match") != "")
}

func rejectConditions(_ *exchange, w http.ResponseWriter, r *http.Request) bool {
	return isConditional(r) &&
		writeError(w, http.StatusNotImplemented, "NotImplemented", "A header you provided implies functionality that is not implemented.")
}

func ignoreConditions(x *exchange, _ http.ResponseWriter, r *http.Request) bool {
	if isConditional(r) {
		x.setHeader(r, "If-Match", "")
		x.setHeader(r, "If-None-Match", "")
	}
	return false
}

func isChunked(r *http.Request) bool {
	return strings.HasPrefix(r.Header.Get("X-Amz-Content-Sha256"), "STREAMING-") ||
		strings.Contains(r.Header.Get("Content-Encoding"), "aws-chunked")
}

// firstChecksumHeader returns the name of the first checksum header in r, or "" if there is none.
func firstChecksumHeader(r *http.Request) string {
	for _, name := range slices.Sorted(maps.Keys(r.Header)) {
		lower := strings.ToLower(name)
		if strings.HasPrefix(lower, "x-amz-checksum-") || lower == "x-amz-sdk-checksum-algorithm" || lower == "x-amz-trailer" {
			return lower
		}
	}
	return ""
}

// writeError writes an S3 error response and returns true.
func writeError(w http.ResponseWriter, status int, code, message string) bool {
	w.Header().Set("Content-Type", "application/xml")
	w.WriteHeader(status)
	// The write fails only if the client has disconnected.
	_, _ = fmt.Fprintf(w, "<?xml version=\"1.0\" encoding=\"UTF-8\"?>\n<Error><Code>%s</Code><Message>%s</Message></Error>", code, message)
	return true
}

// requestChecksums makes the server return its checksum for a Range request, even if the client did not ask for it.
func requestChecksums(x *exchange, _ http.ResponseWriter, r *http.Request) bool {
	if r.Method == http.MethodGet && r.Header.Get("Range") != "" {
		x.setHeader(r, "X-Amz-Checksum-Mode", "ENABLED")
	}
	return false
}

const checksumHeader = "X-Amz-Checksum-Crc32c"

func stripCompositeSuffix(_ *exchange, resp *http.Response) error {
	if sum, _, composite := strings.Cut(resp.Header.Get(checksumHeader), "-"); composite && resp.StatusCode == http.StatusPartialContent {
		resp.Header.Set(checksumHeader, sum)
	}
	return nil
}

func addWholeObjectChecksum(x *exchange, resp *http.Response) error {
	if resp.StatusCode != http.StatusPartialContent || resp.Header.Get(checksumHeader) != "" {
		return nil
	}
	sum, err := x.proxy.checksumOf(resp.Request)
	if err == nil && sum != "" {
		resp.Header.Set(checksumHeader, sum)
	}
	return err
}

// completedParts records the size of each part. If r completes an upload, it returns the sizes of the parts that r lists.
func completedParts(x *exchange, r *http.Request) (sizes []int64) {
	query := r.URL.Query()
	if r.Method == http.MethodPut && query.Has("partNumber") {
		x.proxy.recordSize(query.Get("uploadId")+"/"+query.Get("partNumber"), r.ContentLength)
	}
	if !isComplete(r) {
		return nil
	}
	body, err := io.ReadAll(r.Body)
	r.Body = io.NopCloser(bytes.NewReader(body))
	var list struct {
		Part []struct{ PartNumber string }
	}
	if err != nil || xml.Unmarshal(body, &list) != nil {
		return nil // let the real server report the error
	}
	for _, part := range list.Part {
		sizes = append(sizes, x.proxy.sizeOf(query.Get("uploadId")+"/"+part.PartNumber))
	}
	return sizes
}

func rejectListedChecksums(x *exchange, w http.ResponseWriter, r *http.Request) bool {
	for name := firstChecksumHeader(r); name != ""; name = firstChecksumHeader(r) {
		x.setHeader(r, name, "")
	}
	if !isComplete(r) {
		return false
	}
	body, _ := io.ReadAll(r.Body) // The real server reports an incomplete body.
	r.Body = io.NopCloser(bytes.NewReader(body))
	return bytes.Contains(body, []byte("<Checksum")) &&
		writeError(w, http.StatusBadRequest, "MalformedXML", "The XML you provided did not validate against our published schema")
}

func requireAllParts(x *exchange, w http.ResponseWriter, r *http.Request) bool {
	sizes, id := completedParts(x, r), r.URL.Query().Get("uploadId")
	return len(sizes) > 0 && len(sizes) < x.proxy.countParts(id) && writeError(w, http.StatusBadRequest, "InvalidPart", "")
}

func requireEqualParts(x *exchange, w http.ResponseWriter, r *http.Request) bool {
	sizes := completedParts(x, r)
	for n, size := range sizes {
		if size > sizes[0] || (size < sizes[0] && n < len(sizes)-1) {
			return writeError(w, http.StatusBadRequest, "InvalidPart", "All non-trailing parts must have the same length.")
		}
	}
	return false
}

// sameKeyPause is how long the slow-key dialect rejects further writes to a key.
const sameKeyPause = time.Second

// raceWindow is how long a write is delayed so that concurrent writes overlap with it.
const raceWindow = 100 * time.Millisecond

// checkConditionEarly evaluates a write's precondition when the request starts, and then forwards it without the
// precondition.
func checkConditionEarly(x *exchange, w http.ResponseWriter, r *http.Request) bool {
	if !isConditional(r) {
		return false
	}
	etag, err := x.proxy.etagOf(r)
	if err != nil {
		return writeError(w, http.StatusServiceUnavailable, "ServiceUnavailable", err.Error())
	}
	if want := r.Header.Get("If-Match"); want != "" && etag == "" {
		return writeError(w, http.StatusNotFound, "NoSuchKey", "The specified key does not exist.")
	} else if (want != "" && want != etag) || (want == "" && etag != "") {
		return writeError(w, http.StatusPreconditionFailed, "PreconditionFailed",
			"At least one of the pre-conditions you specified did not hold")
	}
	select { // simulates the time that the service takes to write
	case <-time.After(raceWindow):
	case <-r.Context().Done():
	}
	x.setHeader(r, "If-Match", "")
	x.setHeader(r, "If-None-Match", "")
	return false
}
