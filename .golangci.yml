# Each enabled linter finds mistakes that can cause data loss or outages. Every exception states its reason.
version: "2"
run:
  timeout: 10m
linters:
  default: none
  enable:
    - bodyclose
    - depguard
    - errcheck
    - errorlint
    - govet
    - ineffassign
    - noctx
    - nolintlint
    - revive
    - staticcheck
    - unused
  settings:
    depguard:
      rules:
        # cmd/layers_test.go enforces the layers. These rules exclude packages that have a better alternative.
        everywhere:
          deny:
            - pkg: github.com/pkg/errors
              desc: wrap with fmt.Errorf and %w
            - pkg: io/ioutil
              desc: use io and os
            - pkg: math/rand$
              desc: use math/rand/v2, or crypto/rand for values that must be unpredictable
            - pkg: gopkg.in/yaml
              desc: use go.yaml.in/yaml/v3
    errcheck:
      exclude-functions:
        # A failed write to a disconnected client is not a server error. Code that must not lose data checks Sync instead.
        - (net/http.ResponseWriter).Write
        - fmt.Fprint
        - fmt.Fprintf
        - fmt.Fprintln
        - (io.Closer).Close
        - (*os.File).Close
        - (net.Conn).Close
        - (net.Listener).Close
    nolintlint:
      require-explanation: true
      require-specific: true
    revive:
      rules:
        - name: context-as-argument
        - name: error-return
        - name: error-naming
        - name: error-strings
        - name: exported
          arguments: [disableStutteringCheck]
        - name: package-comments
        - name: receiver-naming
        - name: unexported-return
        - name: var-naming
          arguments: [[], [], [{skipPackageNameChecks: true}]]
  exclusions:
    generated: strict
    rules:
      # Tests may ignore cleanup errors and omit contexts, because their resources end with the test.
      - path: _test\.go|^chaos/internal/
        linters: [errcheck, noctx]
      # Forwarding files and their tests use the deprecated names that they keep working.
      - path: /released(_test)?\.go$
        text: SA1019
      # Existing backups use X25519 keys, and older versions of the age program read no post-quantum keys.
      - linters: [staticcheck]
        text: 'SA1019: filippo\.io/age\.(GenerateX25519Identity|ParseRecipients) '
formatters:
  enable: [gofmt]
  exclusions:
    generated: strict
