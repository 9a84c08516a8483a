package ecr

import (
	"cmp"
	"context"
	"crypto/hmac"
	"crypto/sha256"
	"encoding/base64"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"net/url"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/pontoon-registry/pontoon/blobs/remote"
	"github.com/pontoon-registry/pontoon/blobs/remotetest"
)

const (
	registryURL         = "http://111122223333.dkr.ecr.eu-west-1.amazonaws.com"
	role, externalID    = "arn:aws:iam::111122223333:role/pull", "tenant-7"
	nodeKey, sessionKey = "AKIAFAKENODE", "ASIAFAKEROLE"
	lifetime            = 12 * time.Hour
)

// fakeAWS serves two calls on loopback, and controls the password of an in-memory registry. It follows these pages:
//
//   - https://docs.aws.amazon.com/AmazonECR/latest/APIReference/API_GetAuthorizationToken.html
//   - https://docs.aws.amazon.com/STS/latest/APIReference/API_AssumeRole.html
//   - https://docs.aws.amazon.com/IAM/latest/UserGuide/reference_sigv-create-signed-request.html
type fakeAWS struct {
	t        *testing.T
	registry *remotetest.Registry
	source   *Source
	client   *remote.Client

	mu  sync.Mutex // guards the fields below
	now time.Time
	// callers lists the access key of each call of GetAuthorizationToken.
	callers []string
	// override, if set, handles GetAuthorizationToken unless it returns false.
	override func(http.ResponseWriter) bool
}

func newFakeAWS(t *testing.T, c Config) *fakeAWS {
	f := &fakeAWS{t: t, now: time.Now(), registry: remotetest.New(remotetest.Options{User: "AWS", Password: "unset"})}
	f.registry.AddImage("app", "1")
	server := httptest.NewServer(f)
	t.Cleanup(server.Close)
	for _, variable := range os.Environ() {
		if name, _, _ := strings.Cut(variable, "="); strings.HasPrefix(name, "AWS_") {
			t.Setenv(name, "")
			if err := os.Unsetenv(name); err != nil {
				t.Fatal(err)
			}
		}
	}
	absent := filepath.Join(t.TempDir(), "absent")
	for name, value := range map[string]string{
		"AWS_EC2_METADATA_DISABLED": "true", "AWS_ACCESS_KEY_ID": nodeKey, "AWS_SECRET_ACCESS_KEY": secretOf(nodeKey),
		"AWS_CONFIG_FILE": absent, "AWS_SHARED_CREDENTIALS_FILE": absent, "AWS_MAX_ATTEMPTS": "1", "AWS_REGION": "us-east-2",
		"AWS_ENDPOINT_URL_ECR": server.URL, "AWS_ENDPOINT_URL_STS": server.URL,
	} {
		t.Setenv(name, value)
	}
	var err error
	c.URL = cmp.Or(c.URL, registryURL)
	if f.source, err = New(c); err != nil {
		t.Fatal(err)
	}
	f.source.now = func() time.Time { return f.advance(0) }
	if f.client, err = remote.New(remote.Config{URL: c.URL, Transport: f.registry.Transport(), Login: f.source.Login}); err != nil {
		t.Fatal(err)
	}
	return f
}

func secretOf(key string) string { return "secret-of-" + strings.ToLower(key) }

func (f *fakeAWS) advance(d time.Duration) time.Time {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.now = f.now.Add(d)
	return f.now
}

func (f *fakeAWS) setOverride(override func(http.ResponseWriter) bool) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.override = override
}

func failure(status int, code, message string) func(http.ResponseWriter) bool {
	return func(w http.ResponseWriter) bool {
		w.WriteHeader(status)
		fmt.Fprintf(w, `{"__type":%q,"message":"%s"}`, code, message)
		return true
	}
}

var authorization = regexp.MustCompile(`^AWS4-HMAC-SHA256 Credential=(\w+)/(\d{8}/eu-west-1/(\w+)/aws4_request), SignedHeaders=(\S+), Signature=(\w+)$`)

// signer returns the access key and the service of a request with a valid signature for eu-west-1.
func signer(r *http.Request, body []byte) (key, service string) {
	found := authorization.FindStringSubmatch(r.Header.Get("Authorization"))
	if found == nil || found[1] == sessionKey && r.Header.Get("X-Amz-Security-Token") != "session-token" {
		return "", ""
	}
	r.Header.Set("Host", r.Host)
	canonical := "POST\n/\n\n"
	for name := range strings.SplitSeq(found[4], ";") {
		canonical += name + ":" + r.Header.Get(name) + "\n"
	}
	canonical += fmt.Sprintf("\n%s\n%x", found[4], sha256.Sum256(body))
	toSign := fmt.Sprintf("AWS4-HMAC-SHA256\n%s\n%s\n%x", r.Header.Get("X-Amz-Date"), found[2], sha256.Sum256([]byte(canonical)))
	sum := []byte("AWS4" + secretOf(found[1]))
	for _, part := range append(strings.Split(found[2], "/"), toSign) {
		mac := hmac.New(sha256.New, sum)
		mac.Write([]byte(part))
		sum = mac.Sum(nil)
	}
	if fmt.Sprintf("%x", sum) != found[5] {
		return "", ""
	}
	return found[1], found[3]
}

func (f *fakeAWS) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	body, _ := io.ReadAll(r.Body)
	form, _ := url.ParseQuery(string(body))
	switch key, service := signer(r, body); {
	case service == "ecr" && r.Header.Get("X-Amz-Target") == "AmazonEC2ContainerRegistry_V20150921.GetAuthorizationToken":
		f.getAuthorizationToken(w, key)
	case service != "sts" || form.Get("Action") != "AssumeRole":
		failure(http.StatusBadRequest, "InvalidSignatureException", "The request signature does not match")(w)
	case form.Get("RoleArn") != role || form.Get("ExternalId") != externalID || form.Get("RoleSessionName") == "":
		w.WriteHeader(http.StatusForbidden)
		fmt.Fprint(w, `<ErrorResponse><Error><Code>AccessDenied</Code><Message>not authorized to perform: sts:AssumeRole</Message></Error></ErrorResponse>`)
	default:
		fmt.Fprintf(w, `<AssumeRoleResponse><AssumeRoleResult><Credentials><AccessKeyId>%s</AccessKeyId><SecretAccessKey>%s</SecretAccessKey>`+
			`<SessionToken>session-token</SessionToken><Expiration>%s</Expiration></Credentials></AssumeRoleResult></AssumeRoleResponse>`,
			sessionKey, secretOf(sessionKey), time.Now().Add(time.Hour).UTC().Format(time.RFC3339))
	}
}

func (f *fakeAWS) getAuthorizationToken(w http.ResponseWriter, key string) {
	f.mu.Lock()
	f.callers = append(f.callers, key)
	password, expires, override := fmt.Sprint("token-", len(f.callers)), f.now.Add(lifetime), f.override
	f.mu.Unlock()
	w.Header().Set("Content-Type", "application/x-amz-json-1.1")
	if override == nil || !override(w) {
		f.registry.SetPassword(password)
		fmt.Fprintf(w, `{"authorizationData":[{"authorizationToken":%q,"expiresAt":%d.5}]}`, base64.StdEncoding.EncodeToString([]byte("AWS:"+password)), expires.Unix())
	}
}

func (f *fakeAWS) lookup() error {
	_, err := f.client.HeadManifest(f.t.Context(), "app", "1")
	return err
}

// want looks up an image, and checks the error and the number of tokens requested so far.
func (f *fakeAWS) want(when string, want error, calls int) {
	f.t.Helper()
	err := f.lookup()
	f.mu.Lock()
	defer f.mu.Unlock()
	if !errors.Is(err, want) || len(f.callers) != calls {
		f.t.Fatalf("%s: got %v after %d calls, want %v after %d", when, err, len(f.callers), want, calls)
	}
}

func TestLoginRenewsAcrossExpiry(t *testing.T) {
	for caller, c := range map[string]Config{
		nodeKey:    {URL: "http://registry.test", Region: "eu-west-1"},
		sessionKey: {Role: role, ExternalID: externalID},
	} {
		f := newFakeAWS(t, c)
		f.want("at first", nil, 1)
		f.advance(5 * time.Hour)
		f.want("in the first half of the lifetime", nil, 1)
		f.advance(2 * time.Hour)
		f.want("in the second half", nil, 2)
		f.advance(lifetime + time.Hour)
		f.registry.SetPassword("expired")
		before := f.registry.Count("HEAD", "/manifests/")
		f.want("after the expiry", nil, 3)
		if sent := f.registry.Count("HEAD", "/manifests/") - before; sent != 1 || f.callers[2] != caller {
			t.Errorf("%d requests with a token of %s, want one with a token of %s", sent, f.callers[2], caller)
		}
	}
}

func TestRejectedTokenIsRenewedAtALimitedRate(t *testing.T) {
	f := newFakeAWS(t, Config{})
	f.want("at first", nil, 1)
	f.registry.SetPassword("revoked")
	f.want("after a rejection", nil, 2)
	f.registry.SetPassword("revoked")
	f.want("after another at once", remote.ErrDenied, 2)
	f.advance(rejectionInterval)
	f.want("later", nil, 3)
	f.advance(rejectionInterval)
	f.registry.Fail("HEAD", "/manifests/", 1, func(w http.ResponseWriter, _ *http.Request, _ http.Handler) { w.WriteHeader(http.StatusForbidden) })
	f.want("after a 403", nil, 4)
}

func TestTokenIsKeptWhileRenewalFails(t *testing.T) {
	f := newFakeAWS(t, Config{})
	f.want("at first", nil, 1)
	f.setOverride(failure(http.StatusInternalServerError, "ServerException", "try later"))
	f.advance(lifetime - time.Hour)
	f.want("during the outage", nil, 2)
	f.advance(retryDelay)
	f.want("before the next attempt", nil, 2)
	if err := f.source.Err(); !strings.Contains(fmt.Sprint(err), "ServerException: try later") {
		t.Errorf("Err: %v", err)
	}
	f.advance(2 * time.Hour)
	f.want("after the expiry", remote.ErrUnavailable, 3)
	f.setOverride(nil)
	f.want("before the next attempt", remote.ErrUnavailable, 3)
	f.advance(retryDelay)
	f.want("after the outage", nil, 4)
	if err := f.source.Err(); err != nil {
		t.Errorf("Err: %v", err)
	}
}

func TestOneRenewalRunsAtATime(t *testing.T) {
	f := newFakeAWS(t, Config{})
	for i, during := range []func(){
		func() { // without a token, callers wait until they give up
			ctx, cancel := context.WithTimeout(t.Context(), time.Millisecond)
			defer cancel()
			if _, err := f.source.Login(ctx); !errors.Is(err, context.DeadlineExceeded) {
				t.Errorf("got %v", err)
			}
		},
		func() { f.want("with a valid token", nil, 2) },
	} {
		started, release := make(chan struct{}, 1), make(chan struct{})
		f.setOverride(func(http.ResponseWriter) bool { started <- struct{}{}; <-release; return false })
		var all sync.WaitGroup
		for range 8 {
			all.Go(func() {
				if _, err := f.source.Login(t.Context()); err != nil {
					t.Error(err)
				}
			})
		}
		<-started
		func() { defer close(release); during() }()
		all.Wait()
		f.want("after the renewal", nil, i+1)
		f.advance(7 * time.Hour)
	}
}

func TestErrorsQuoteAWSWithoutSecrets(t *testing.T) {
	for want, c := range map[string]struct {
		config   Config
		override func(http.ResponseWriter) bool
		kind     error
	}{
		"AccessDenied: not authorized to perform: sts:AssumeRole": {Config{Role: role}, nil, remote.ErrDenied},
		"InvalidSignatureException":                               {Config{URL: "http://registry.test", Region: "cn-north-1"}, nil, remote.ErrDenied},
		"AccessDeniedException: no [2J [redacted]":                {Config{}, failure(400, "AccessDeniedException", `no\n\u001b[2J `+secretOf(nodeKey)), remote.ErrDenied},
		"ThrottlingException: Rate exceeded":                      {Config{}, failure(400, "ThrottlingException", "Rate exceeded"), remote.ErrUnavailable},
		"no valid token":                                          {Config{}, failure(200, "", ""), remote.ErrUnavailable},
	} {
		f := newFakeAWS(t, c.config)
		f.setOverride(c.override)
		if err := f.lookup(); !errors.Is(err, c.kind) || !strings.Contains(err.Error(), want) {
			t.Errorf("got %v, want %v with %q", err, c.kind, want)
		}
	}
}

func TestResolve(t *testing.T) {
	for c, want := range map[Config]string{
		{URL: "111122223333.DKR.ecr.eu-west-1.amazonaws.com/v2/team"}:        "eu-west-1 <nil>",
		{URL: "111122223333.dkr.ecr-fips.us-gov-west-1.amazonaws.com:443"}:   "us-gov-west-1 <nil>",
		{URL: "111122223333.dkr.ecr.cn-north-1.amazonaws.com.cn"}:            "cn-north-1 <nil>",
		{URL: "111122223333.dkr-ecr.ap-southeast-2.on.aws"}:                  "ap-southeast-2 <nil>",
		{URL: "111122223333.dkr.ecr.eusc-de-east-1.amazonaws.eu"}:            "eusc-de-east-1 <nil>",
		{URL: "111122223333.dkr.ecr.eu-west-1.amazonaws.com.example.com"}:    "give the AWS region",
		{URL: "public.ecr.aws", Region: "us-east-1"}:                         "private registries",
		{URL: "registry.test", Region: "example.com/"}:                       "such as eu-west-1",
		{URL: registryURL, Region: "us-east-1"}:                              "omit the region",
		{URL: registryURL, Role: "pull"}:                                     "expected an ARN",
		{URL: registryURL, ExternalID: externalID}:                           "requires an AWS role",
		{URL: registryURL, Role: role, ExternalID: "an ID with white space"}: "letters, digits",
	} {
		if got, err := c.Resolve(); !strings.Contains(fmt.Sprint(got.Region, " ", err), want) {
			t.Errorf("%v: got %q, %v, want %s", c, got.Region, err, want)
		}
	}
}
