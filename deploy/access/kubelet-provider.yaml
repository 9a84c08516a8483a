# For the kubelet's --image-credential-provider-config: see deploy/docs/admin/auth/kubelet.md. Replace registry.example.com.
---
apiVersion: kubelet.config.k8s.io/v1
kind: CredentialProviderConfig
providers:
  - name: pontoon # the program in --image-credential-provider-bin-dir
    apiVersion: credentialprovider.kubelet.k8s.io/v1
    args: [credential-provider, "registry.example.com"]
    matchImages: ["registry.example.com"]
    defaultCacheDuration: 0s
    tokenAttributes:
      serviceAccountTokenAudience: "registry.example.com"
      cacheType: Token
      requireServiceAccount: true
      optionalServiceAccountAnnotationKeys: [pontoon/robot]
