# Lets kubelets ask for tokens with the registry's audience: see deploy/docs/admin/auth/kubelet.md. Replace registry.example.com.
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata:
  name: pontoon-audience
rules:
  - apiGroups: [""]
    resources: ["registry.example.com"]
    verbs: [request-serviceaccounts-token-audience]
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRoleBinding
metadata:
  name: pontoon-audience
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: ClusterRole, name: pontoon-audience}
subjects:
  - {apiGroup: rbac.authorization.k8s.io, kind: Group, name: "system:nodes"}
