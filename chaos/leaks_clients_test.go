package chaos

import (
	"fmt"
	"net/http"
	"net/url"
	"path/filepath"
	"strings"
	"time"
)

const stakeoutRules = `rules:
  - {name: ann, who: [user:ann], role: admin, repositories: ["**"]}
  - {name: ci, who: [robot:ci], role: developer, repositories: [watched/**]}
`

// ask repeats a request until its answer has the status, or any for 0. It keeps every answer but the two that are meant to hold a
// secret: a token, and a redirect to the store. headers are names and values.
func (s *stakeout) ask(status int, method, path, authorization, body string, headers ...string) (a answer) {
	s.t.Helper()
	h := http.Header{"Content-Type": {"application/x-www-form-urlencoded"}}
	if authorization != "" {
		h.Set("Authorization", authorization)
	}
	for ; len(headers) > 0; headers = headers[2:] {
		h.Set(headers[0], headers[1])
	}
	eventually(s.t, time.Minute, fmt.Sprint("the status ", status), func() (err error) {
		if a, err = s.door.do(s.t.Context(), method, path, h, strings.NewReader(body)); err != nil {
			return err
		}
		if a.status != http.StatusTemporaryRedirect && (a.status != http.StatusOK || !strings.HasPrefix(path, tokenPath)) {
			s.net.keep("answer to "+method+" "+path, fmt.Append(nil, a.header, string(a.body)))
		}
		if status != 0 && a.status != status {
			return &refused{method + " " + path, a}
		}
		return nil
	})
	return a
}

func (a account) form() string {
	return url.Values{"grant_type": {"password"}, "username": {a.name}, "password": {a.password}}.Encode()
}

// logIn uses each kind of login as it is meant to be used.
func (s *stakeout) logIn() {
	n := s.nodes[0]
	must(s.t, n.applyRules(stakeoutRules))
	s.robot, s.token = n.robot("ci"), s.nodes[1].personal("ann", "developer", "watched/**")
	s.net.watch("robot's secret", strings.TrimPrefix(s.robot.password, "pontoonrobot"))
	s.net.watch("personal token", strings.TrimPrefix(s.token.password, "pontoontoken"))
	for i, who := range []account{s.robot, s.token, s.ann} {
		s.ask(http.StatusOK, http.MethodPost, tokenPath, "", who.form())
		s.bearer = s.door.bearer(s.t, who, leakyRepository)
		s.net.watch(fmt.Sprint("registry token ", i), s.bearer[strings.LastIndexByte(s.bearer, '.')+1:]) // its claims are no secret
		another := &registry{base: "https://" + s.nodes[i].addr, client: s.door.client}
		s.image = another.as(s.bearer).stock(s.t, leakyRepository, fmt.Sprint("v", i))
		s.ask(http.StatusOK, http.MethodGet, s.image.byTag(), who.basic(), "")
	}
	s.ask(http.StatusForbidden, http.MethodDelete, s.image.byTag(), s.robot.basic(), "")
	presigned, err := url.Parse(s.ask(http.StatusTemporaryRedirect, http.MethodGet, s.image.itsBlob(), s.bearer, "").header.Get("Location"))
	must(s.t, err)
	query := presigned.Query()
	s.net.watch("presigned signature", query.Get("X-Amz-Signature"))
	s.ask(http.StatusNotFound, http.MethodGet, presigned.RequestURI(), "", "") // as by a proxy that rewrites the host
	for _, needed := range []string{"X-Amz-Signature", "X-Amz-Credential", "X-Amz-Security-Token"} {
		query.Del(needed)
	}
	presigned.RawQuery = query.Encode()
	s.net.keep("the rest of a redirect", []byte(presigned.String()))
}

func (s *stakeout) failToLogIn() {
	for _, who := range []account{
		{name: "ann", password: s.net.canary("wrong password")},
		{name: s.net.canary("password as the name"), password: "ann"},
		{name: s.net.canary("password as a robot's name"), password: s.robot.password},
		{name: s.robot.password, password: "ci"},
		{name: "ci", password: s.robot.password[:60]},
	} {
		s.ask(http.StatusUnauthorized, http.MethodGet, tokenPath+"?account="+url.QueryEscape(who.name), who.basic(), "")
		s.ask(0, http.MethodPost, tokenPath, "", who.form()) // 401, or 429 after some
		s.ask(0, http.MethodGet, s.image.byTag(), who.basic(), "")
		s.ask(0, http.MethodGet, tokenPath+"?"+who.form(), "", "")
	}
	for _, authorization := range []string{s.ann.password, "Basic ann:" + s.ann.password, "Bearer " + s.token.password, s.bearer + "A"} {
		s.ask(http.StatusUnauthorized, http.MethodGet, s.image.byTag(), authorization, "")
	}
	s.ask(http.StatusBadRequest, http.MethodPost, tokenPath, "", "password=%zz"+s.ann.password)
	s.ask(http.StatusUnauthorized, http.MethodPost, tokenPath, "", "grant_type=refresh_token&refresh_token="+s.net.canary("refresh token"))
	a, err := at("http://"+s.nodes[0].addr).as(s.ann.basic()).do(s.t.Context(), http.MethodGet, "/v2/?"+s.ann.form(), nil, nil)
	s.net.keep("answer without TLS", fmt.Append(nil, a.header, string(a.body), err == nil))
}

// pasteIntoRequests sends secrets in the wrong fields, as a pipeline does whose variables are mixed up.
func (s *stakeout) pasteIntoRequests() {
	for _, secret := range []string{s.robot.password, strings.TrimPrefix(s.bearer, "Bearer ")} {
		for _, path := range []string{"/", "/v2/" + leakyRepository + "/manifests/", "/v2/" + leakyRepository + "/blobs/", "/v2/_catalog?n=", tokenPath + "?scope="} {
			s.ask(0, http.MethodGet, path+secret, s.bearer, "")
		}
		s.ask(0, http.MethodGet, "/v2/"+secret+"/tags/list", "", "")
		s.ask(0, http.MethodDelete, "/v2/"+leakyRepository+"/manifests/"+secret, s.robot.basic(), "")
		s.ask(http.StatusCreated, http.MethodPut, s.image.byTag()+"-again?private_token="+s.net.canary("unknown parameter"), s.bearer, string(s.image.manifest),
			"Content-Type", mediaManifest, "User-Agent", secret, "X-Request-Id", secret, "Cookie", "session="+s.net.canary("cookie"))
		s.ask(http.StatusBadRequest, http.MethodPost, "/pontoon.admin.v1.RepositoryService/ListTags", s.ann.basic(), `{"repository":"`+secret+`"}`,
			"Content-Type", "application/json")
	}
}

func (s *stakeout) pasteIntoCommands() {
	s.typed("unknown command", "token", s.token.password)
	s.typed("pontoon: ", "robot", "rotate", s.robot.password)
	s.typed("got a secret", "token", "create", "--user", s.robot.password, "--role", "viewer", "--repositories", "**")
	s.typed("pontoon: ", "user", "disable", s.token.password)
	s.typed("pontoon: ", "token", "revoke", s.token.password[:60])
	s.typed("expected", "access", "apply", s.secret)
	s.typed("expected", "access", "apply", s.users)
	s.typed("pontoon: ", "snapshot", "verify", "s3://me:"+s.net.canary("key in s3://")+"@"+s.s3.name)
	s.typed("expected HOST", "--registry", "ann:"+s.ann.password+"@"+s.nodes[0].addr, "status")
	s.typed("revoked", "token", "revoke", s.token.password)
	s.ask(http.StatusUnauthorized, http.MethodGet, s.image.byTag(), s.token.basic(), "")
}

// operateFromAfar logs in by docker's file: rightly, with a revoked token, and with a login that nobody encoded.
func (s *stakeout) operateFromAfar() {
	addr := s.nodes[1].addr
	for says, auth := range map[string]string{leakyRepository: s.ann.basic(), "revoked": s.token.basic(), "docker's credentials": "ann:" + s.ann.password} {
		replaceFile(s.t, filepath.Join(s.ca.dir, "config.json"), fmt.Sprintf(`{"auths":{%q:{"auth":%q}}}`, addr, strings.TrimPrefix(auth, "Basic ")))
		s.typed(says, "--registry", addr, "--registry-ca", filepath.Join(s.ca.dir, "ca.crt"), "repo", "list")
	}
}

// panicInRequests has handlers panic with the login of their request, which is the worst that they could say.
func (s *stakeout) panicInRequests() {
	for authorization, password := range map[string]string{s.ann.basic(): s.ann.password, s.robot.basic(): s.robot.password, s.bearer: ""} {
		r, err := s.nodes[0].points.arm(s.t.Context(), rule{Point: "store.presign.before", Action: "panic", Value: authorization + " " + password})
		must(s.t, err)
		s.ask(http.StatusInternalServerError, http.MethodGet, s.image.itsBlob(), authorization, "")
		_, err = r.release(s.t.Context())
		must(s.t, err)
	}
}
