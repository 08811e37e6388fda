# kubectl create secret generic chats --from-literal=key="$(head -c 24 /dev/urandom | base64)"
# kubectl apply -f kubernetes.yaml
#
# Trains the chats in two pods. The image has Partita and a C++ compiler, and the
# claim "work" has the examples. The tests only imitate this job: they start
# processes with its variables, and no cluster has run it.
apiVersion: v1
kind: Service
metadata:
  name: chats
spec:
  # This gives the first pod the name chats-0.chats.
  clusterIP: None
  publishNotReadyAddresses: true
  selector:
    job-name: chats
---
# Open MPI and NCCL neither encrypt nor authenticate, so only the job's own pods
# may reach them. The cluster's network plugin must enforce such policies.
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  name: chats
spec:
  podSelector:
    matchLabels: {job-name: chats}
  ingress:
    - from:
        - podSelector:
            matchLabels: {job-name: chats}
---
apiVersion: batch/v1
kind: Job
metadata:
  name: chats
spec:
  completionMode: Indexed
  completions: 2
  parallelism: 2
  # If one pod is lost, the others end too, and all are started again.
  backoffLimit: 20
  podReplacementPolicy: Failed
  template:
    spec:
      subdomain: chats
      restartPolicy: Never
      # Two steps and a checkpoint must fit in this time.
      terminationGracePeriodSeconds: 120
      containers:
        - name: train
          image: your-image
          workingDir: /work
          command: [partita-torch, train, --config, chats.yaml]
          env:
            - name: RANK
              valueFrom:
                fieldRef:
                  fieldPath: metadata.annotations['batch.kubernetes.io/job-completion-index']
            - {name: WORLD_SIZE, value: "2"}
            - {name: MASTER_ADDR, value: chats-0.chats}
            - {name: MASTER_PORT, value: "29500"}
            - name: PARTITA_JOB_KEY
              valueFrom:
                secretKeyRef: {name: chats, key: key}
            - {name: PARTITA_TRUST_NETWORK, value: "1"}
          resources:
            limits: {nvidia.com/gpu: 4, cpu: 16, memory: 64Gi}
          volumeMounts:
            - {name: work, mountPath: /work}
            - {name: shm, mountPath: /dev/shm}
      volumes:
        - {name: work, persistentVolumeClaim: {claimName: work}}
        # NCCL needs more than a container's default of 64 MB.
        - {name: shm, emptyDir: {medium: Memory}}
