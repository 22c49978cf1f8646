# Runs weave as the network of a Kubernetes cluster. See docs/kubernetes.md.
#
#   kubectl apply -f weave.yaml
#   kubectl delete -f weave.yaml       # removes it from all nodes
apiVersion: v1
kind: ServiceAccount
metadata:
  name: weave
  namespace: kube-system
---
# Settings shared by all nodes. The first node chooses the pod range, unless it is set here.
apiVersion: v1
kind: ConfigMap
metadata:
  name: weave
  namespace: kube-system
# data:
#   range: 10.32.0.0/12
#   range-v6: fd00:10:32::/56 # in a dual-stack cluster
#   mtu: "8900"
---
# The first node writes a random password here. A Secret weave-password of your own takes precedence.
apiVersion: v1
kind: Secret
metadata:
  name: weave-generated-password
  namespace: kube-system
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata:
  name: weave
rules:
  - apiGroups: [""]
    resources: [nodes]
    verbs: [get, list, watch]
  - apiGroups: [""]
    resources: [nodes/status] # the condition NetworkUnavailable
    verbs: [patch]
  - apiGroups: [networking.k8s.io]
    resources: [servicecidrs]
    verbs: [list]
  # network policies, and the pods and namespaces that they select
  - apiGroups: [networking.k8s.io]
    resources: [networkpolicies]
    verbs: [list, watch]
  - apiGroups: [""]
    resources: [pods, namespaces]
    verbs: [list, watch]
  # only for 'weave trace', 'weave flows' and 'weave policy suggest'
  - apiGroups: [""]
    resources: [services]
    verbs: [list, watch]
  - apiGroups: [discovery.k8s.io]
    resources: [endpointslices]
    verbs: [list, watch]
  - apiGroups: [apps]
    resources: [deployments, statefulsets, daemonsets]
    verbs: [list]
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRoleBinding
metadata:
  name: weave
roleRef:
  apiGroup: rbac.authorization.k8s.io
  kind: ClusterRole
  name: weave
subjects:
  - kind: ServiceAccount
    name: weave
    namespace: kube-system
---
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata:
  name: weave
  namespace: kube-system
rules:
  - apiGroups: [""]
    resources: [configmaps]
    resourceNames: [weave]
    verbs: [get, patch]
  - apiGroups: [""]
    resources: [secrets]
    resourceNames: [weave-generated-password]
    verbs: [get, patch]
  - apiGroups: [""]
    resources: [configmaps]
    resourceNames: [kubeadm-config]
    verbs: [get]
  - apiGroups: [""]
    resources: [pods]
    verbs: [get]
  - apiGroups: [apps]
    resources: [daemonsets]
    verbs: [list, watch]
  # To take over from Weave Net. You can remove these two rules if the cluster does not run it.
  - apiGroups: [apps]
    resources: [daemonsets]
    resourceNames: [weave-net]
    verbs: [get, delete]
  - apiGroups: [""]
    resources: [configmaps]
    resourceNames: [weave-net]
    verbs: [get]
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata:
  name: weave
  namespace: kube-system
roleRef:
  apiGroup: rbac.authorization.k8s.io
  kind: Role
  name: weave
subjects:
  - kind: ServiceAccount
    name: weave
    namespace: kube-system
---
apiVersion: apps/v1
kind: DaemonSet
metadata:
  name: weave
  namespace: kube-system
  labels:
    app.kubernetes.io/name: weave
spec:
  selector:
    matchLabels:
      app.kubernetes.io/name: weave
  # The new pod starts beside the old one, and is ready once it could take over. Then the old one exits.
  updateStrategy:
    type: RollingUpdate
    rollingUpdate:
      maxSurge: 1
      maxUnavailable: 0
  template:
    metadata:
      labels:
        app.kubernetes.io/name: weave
      annotations:
        prometheus.io/scrape: "true"
        prometheus.io/port: "6782"
    spec:
      serviceAccountName: weave
      hostNetwork: true
      priorityClassName: system-node-critical
      nodeSelector:
        kubernetes.io/os: linux
      tolerations:
        - operator: Exists
      terminationGracePeriodSeconds: 60 # when the add-on is deleted, weave waits for pods that are terminating too
      containers:
        - name: weave
          image: localhost/weave:latest
          imagePullPolicy: IfNotPresent
          # Options of 'weave launch' may follow, such as --mtu=8900 or --trusted-subnets=10.0.0.0/8.
          args: [kube]
          env:
            - name: NODE_NAME
              valueFrom: {fieldRef: {fieldPath: spec.nodeName}}
            - name: POD_NAME
              valueFrom: {fieldRef: {fieldPath: metadata.name}}
            # Inside a directory that every node has, so that removing weave leaves no directory behind.
            - {name: WEAVE_STATE_DIR, value: /var/lib/cni/weave}
            - {name: WEAVE_RUN_DIR, value: /var/lib/cni/weave/run}
          readinessProbe:
            exec: {command: [weave, kube, --probe=ready]}
            timeoutSeconds: 10
            periodSeconds: 10
          livenessProbe:
            exec: {command: [weave, kube, --probe=alive]}
            initialDelaySeconds: 30
            timeoutSeconds: 10
            periodSeconds: 30
          terminationMessagePolicy: FallbackToLogsOnError
          resources:
            requests: {cpu: 50m, memory: 50Mi}
          securityContext:
            capabilities:
              drop: [ALL]
              # NET_ADMIN for interfaces, routes and the packet filter; NET_RAW to send raw packets; SYS_ADMIN for pods' network namespaces
              # and sysctls; DAC_OVERRIDE for CNI directories that do not belong to root, as with Kubespray. An init container would not
              # do: weave writes there once the node is connected, when a file goes missing, and when the add-on is deleted.
              add: [NET_ADMIN, NET_RAW, SYS_ADMIN, DAC_OVERRIDE]
            appArmorProfile: {type: Unconfined} # other profiles forbid the mount that makes sysctls writable
            seLinuxOptions: {type: spc_t}
          volumeMounts:
            - {name: state, mountPath: /var/lib/cni}
            - {name: cni-bin, mountPath: /opt/cni/bin}
            - {name: cni-conf, mountPath: /etc/cni/net.d}
            - {name: tun, mountPath: /dev/net/tun}
            - {name: netns, mountPath: /run/netns, mountPropagation: HostToContainer}
            - {name: netns, mountPath: /var/run/netns, mountPropagation: HostToContainer}
            - {name: password, mountPath: /etc/weave/secret, readOnly: true}
            - {name: xtables, mountPath: /run/xtables.lock}
      volumes:
        - {name: state, hostPath: {path: /var/lib/cni, type: DirectoryOrCreate}}
        - {name: cni-bin, hostPath: {path: /opt/cni/bin, type: DirectoryOrCreate}}
        - {name: cni-conf, hostPath: {path: /etc/cni/net.d, type: DirectoryOrCreate}}
        - {name: tun, hostPath: {path: /dev/net/tun, type: CharDevice}}
        - {name: netns, hostPath: {path: /run/netns, type: DirectoryOrCreate}}
        - {name: xtables, hostPath: {path: /run/xtables.lock, type: FileOrCreate}} # only to remove the rules of Weave Net
        # Optional: kubectl -n kube-system create secret generic weave-password --from-literal=password=…
        - {name: password, secret: {secretName: weave-password, optional: true}}
