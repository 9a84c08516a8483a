package e2e

import (
	"fmt"
	"net/http"
	"net/url"
	"path/filepath"
	"strings"
	"time"

	"github.com/pontoon-registry/pontoon/chaos/internal/harness"
)

const secretsRules = `rules:
  - {name: ann, who: [user:ann], role: admin, repositories: ["**"]}
  - {name: ci, who: [robot:ci], role: developer, repositories: [watched/**]}
`

// requestUntilStatus repeats a request until the response has the given status, or any status if it is 0. It passes every
// response to the leak detector, except the two kinds that are meant to contain a secret: tokens and redirects to the store.
// Headers alternates names and values.
func (s *secretsCluster) requestUntilStatus(status int, method, path, authorization, body string, headers ...string) (a harness.Response) {
	s.T.Helper()
	h := http.Header{"Content-Type": {"application/x-www-form-urlencoded"}}
	if authorization != "" {
		h.Set("Authorization", authorization)
	}
	for ; len(headers) > 0; headers = headers[2:] {
		h.Set(headers[0], headers[1])
	}
	harness.Eventually(s.T, time.Minute, fmt.Sprint("the status ", status), func() (err error) {
		if a, err = s.client.Do(s.T.Context(), method, path, h, strings.NewReader(body)); err != nil {
			return err
		}
		if a.Status != http.StatusTemporaryRedirect && (a.Status != http.StatusOK || !strings.HasPrefix(path, harness.TokenPath)) {
			s.detector.addOutput("answer to "+method+" "+path, fmt.Append(nil, a.Header, string(a.Body)))
		}
		if status != 0 && a.Status != status {
			return &harness.StatusError{Request: method + " " + path, Response: a}
		}
		return nil
	})
	return a
}

func loginFormBody(a harness.Account) string {
	return url.Values{"grant_type": {"password"}, "username": {a.Name}, "password": {a.Password}}.Encode()
}

// logIn uses each kind of credential correctly.
func (s *secretsCluster) logIn() {
	n := s.Nodes[0]
	harness.Must(s.T, n.ApplyFirstRules(secretsRules))
	s.robot, s.token = n.RotateRobot("ci"), createPersonalToken(s.Nodes[1], "ann", "developer", "watched/**")
	s.detector.addSecret("robot's secret", strings.TrimPrefix(s.robot.Password, "pontoonrobot"))
	s.detector.addSecret("personal token", strings.TrimPrefix(s.token.Password, "pontoontoken"))
	for i, who := range []harness.Account{s.robot, s.token, s.ann} {
		s.requestUntilStatus(http.StatusOK, http.MethodPost, harness.TokenPath, "", loginFormBody(who))
		s.bearer = s.client.Bearer(s.T, who, markerRepository)
		s.detector.addSecret(fmt.Sprint("registry token ", i), s.bearer[strings.LastIndexByte(s.bearer, '.')+1:]) // only the signature is secret
		another := &harness.Client{BaseURL: "https://" + s.Nodes[i].Addr, HTTP: s.client.HTTP}
		s.image = another.WithAuth(s.bearer).PushTiny(s.T, markerRepository, fmt.Sprint("v", i))
		s.requestUntilStatus(http.StatusOK, http.MethodGet, s.image.TagPath(), who.BasicAuth(), "")
	}
	s.requestUntilStatus(http.StatusForbidden, http.MethodDelete, s.image.TagPath(), s.robot.BasicAuth(), "")
	presigned, err := url.Parse(s.requestUntilStatus(http.StatusTemporaryRedirect, http.MethodGet, s.image.BlobPath(), s.bearer, "").Header.Get("Location"))
	harness.Must(s.T, err)
	query := presigned.Query()
	s.detector.addSecret("presigned signature", query.Get("X-Amz-Signature"))
	s.requestUntilStatus(http.StatusNotFound, http.MethodGet, presigned.RequestURI(), "", "") // as if a proxy had rewritten the host
	for _, needed := range []string{"X-Amz-Signature", "X-Amz-Credential", "X-Amz-Security-Token"} {
		query.Del(needed)
	}
	presigned.RawQuery = query.Encode()
	s.detector.addOutput("the rest of a redirect", []byte(presigned.String()))
}

func (s *secretsCluster) failToLogIn() {
	for _, who := range []harness.Account{
		{Name: "ann", Password: s.detector.canary("wrong password")},
		{Name: s.detector.canary("password as the name"), Password: "ann"},
		{Name: s.detector.canary("password as a robot's name"), Password: s.robot.Password},
		{Name: s.robot.Password, Password: "ci"},
		{Name: "ci", Password: s.robot.Password[:60]},
	} {
		s.requestUntilStatus(http.StatusUnauthorized, http.MethodGet, harness.TokenPath+"?account="+url.QueryEscape(who.Name), who.BasicAuth(), "")
		s.requestUntilStatus(0, http.MethodPost, harness.TokenPath, "", loginFormBody(who)) // 401, or 429 after several attempts
		s.requestUntilStatus(0, http.MethodGet, s.image.TagPath(), who.BasicAuth(), "")
		s.requestUntilStatus(0, http.MethodGet, harness.TokenPath+"?"+loginFormBody(who), "", "")
	}
	for _, authorization := range []string{s.ann.Password, "Basic ann:" + s.ann.Password, "Bearer " + s.token.Password, s.bearer + "A"} {
		s.requestUntilStatus(http.StatusUnauthorized, http.MethodGet, s.image.TagPath(), authorization, "")
	}
	s.requestUntilStatus(http.StatusBadRequest, http.MethodPost, harness.TokenPath, "", "password=%zz"+s.ann.Password)
	s.requestUntilStatus(http.StatusUnauthorized, http.MethodPost, harness.TokenPath, "", "grant_type=refresh_token&refresh_token="+s.detector.canary("refresh token"))
	a, err := harness.NewClient("http://"+s.Nodes[0].Addr).WithAuth(s.ann.BasicAuth()).Do(s.T.Context(), http.MethodGet, "/v2/?"+loginFormBody(s.ann), nil, nil)
	s.detector.addOutput("answer without TLS", fmt.Append(nil, a.Header, string(a.Body), err == nil))
}

// pasteIntoRequests sends secrets in the wrong fields, like a pipeline with mixed-up variables.
func (s *secretsCluster) pasteIntoRequests() {
	for _, secret := range []string{s.robot.Password, strings.TrimPrefix(s.bearer, "Bearer ")} {
		for _, path := range []string{"/", "/v2/" + markerRepository + "/manifests/", "/v2/" + markerRepository + "/blobs/", "/v2/_catalog?n=", harness.TokenPath + "?scope="} {
			s.requestUntilStatus(0, http.MethodGet, path+secret, s.bearer, "")
		}
		s.requestUntilStatus(0, http.MethodGet, "/v2/"+secret+"/tags/list", "", "")
		s.requestUntilStatus(0, http.MethodDelete, "/v2/"+markerRepository+"/manifests/"+secret, s.robot.BasicAuth(), "")
		s.requestUntilStatus(http.StatusCreated, http.MethodPut, s.image.TagPath()+"-again?private_token="+s.detector.canary("unknown parameter"), s.bearer, string(s.image.Manifest),
			"Content-Type", harness.MediaManifest, "User-Agent", secret, "X-Request-Id", secret, "Cookie", "session="+s.detector.canary("cookie"))
		s.requestUntilStatus(http.StatusBadRequest, http.MethodPost, "/pontoon.admin.v1.RepositoryService/ListTags", s.ann.BasicAuth(), `{"repository":"`+secret+`"}`,
			"Content-Type", "application/json")
	}
}

func (s *secretsCluster) pasteIntoCommands() {
	s.runUntilOutput("unknown command", "token", s.token.Password)
	s.runUntilOutput("pontoon: ", "robot", "rotate", s.robot.Password)
	s.runUntilOutput("got a secret", "token", "create", "--user", s.robot.Password, "--role", "viewer", "--repositories", "**")
	s.runUntilOutput("pontoon: ", "user", "disable", s.token.Password)
	s.runUntilOutput("pontoon: ", "token", "revoke", s.token.Password[:60])
	s.runUntilOutput("expected", "access", "apply", s.SecretFile)
	s.runUntilOutput("expected", "access", "apply", s.users)
	s.runUntilOutput("pontoon: ", "snapshot", "verify", "s3://me:"+s.detector.canary("key in s3://")+"@"+s.s3.Name)
	s.runUntilOutput("expected HOST", "--registry", "ann:"+s.ann.Password+"@"+s.Nodes[0].Addr, "status")
	s.runUntilOutput("revoked", "token", "revoke", s.token.Password)
	s.requestUntilStatus(http.StatusUnauthorized, http.MethodGet, s.image.TagPath(), s.token.BasicAuth(), "")
}

// runRemoteCommands runs the CLI remotely with Docker's credentials file: with a valid login, a revoked token and an
// unencoded login.
func (s *secretsCluster) runRemoteCommands() {
	addr := s.Nodes[1].Addr
	for says, auth := range map[string]string{markerRepository: s.ann.BasicAuth(), "revoked": s.token.BasicAuth(), "docker's credentials": "ann:" + s.ann.Password} {
		harness.ReplaceFile(s.T, filepath.Join(s.ca.Dir, "config.json"), fmt.Sprintf(`{"auths":{%q:{"auth":%q}}}`, addr, strings.TrimPrefix(auth, "Basic ")))
		s.runUntilOutput(says, "--registry", addr, "--registry-ca", filepath.Join(s.ca.Dir, "ca.crt"), "repo", "list")
	}
}

// panicInRequests makes handlers panic with the request's credentials as the value, which is the worst case.
func (s *secretsCluster) panicInRequests() {
	for authorization, password := range map[string]string{s.ann.BasicAuth(): s.ann.Password, s.robot.BasicAuth(): s.robot.Password, s.bearer: ""} {
		r, err := s.Nodes[0].Faults.Arm(s.T.Context(), harness.FaultRule{Point: "store.presign.before", Action: "panic", Value: authorization + " " + password})
		harness.Must(s.T, err)
		s.requestUntilStatus(http.StatusInternalServerError, http.MethodGet, s.image.BlobPath(), authorization, "")
		_, err = r.Release(s.T.Context())
		harness.Must(s.T, err)
	}
}
