#!/bin/sh
# Replaces the servers' pods that are older than their StatefulSet, one at a time. Run it after `helm upgrade`
# or `kubectl apply`. Its arguments go to kubectl, such as --namespace=graphs. STATEFULSET is the release's name.
#
# It evicts the pods, so Kubernetes itself refuses while the disruption budget allows no more, also
# during a drain. You can stop it at any time, and run it again.
set -eu

statefulset=${STATEFULSET:-rayft}
deadline=$(($(date +%s) + ${TIMEOUT_SECONDS:-10800})) # each of three servers has an hour to start
reported=

while [ "$(date +%s)" -le "$deadline" ]; do
  state=$(kubectl "$@" get statefulset "$statefulset" --output jsonpath='{.metadata.generation}:{.status.observedGeneration}:{.status.updateRevision}:{.spec.replicas}:{.status.updatedReplicas}:{.status.readyReplicas}:{.metadata.namespace}')
  IFS=: read -r generation observed revision replicas updated ready namespace <<END
$state
END
  if [ "$generation" = "$observed" ]; then
    progress="${updated:-0} of $replicas pods are up to date, and ${ready:-0} are ready"
    [ "$progress" = "$reported" ] || echo "$progress"
    reported=$progress
    if [ "$updated" = "$replicas" ] && [ "$ready" = "$replicas" ]; then exit 0; fi

    outdated=$(kubectl "$@" get pods --selector "controller-revision-hash!=$revision" \
      --output jsonpath="{range .items[?(@.metadata.generateName=='$statefulset-')]}{.metadata.name}:{.metadata.uid}{'\n'}{end}")
    # The first pod comes first, because the others join its Ray cluster when they start.
    for pod in $outdated; do
      name=${pod%:*}
      answer=$(kubectl "$@" create --raw "/api/v1/namespaces/$namespace/pods/$name/eviction" --filename - 2>&1 <<END
{"apiVersion": "policy/v1", "kind": "Eviction", "metadata": {"name": "$name"},
 "deleteOptions": {"preconditions": {"uid": "${pod#*:}"}}}
END
      ) || case $answer in
        *TooManyRequests* | *NotFound* | *Conflict*) ;; # the budget refuses, or the pod is replaced already
        *) echo "$answer" >&2; exit 1 ;;
      esac
    done
  fi
  sleep 2
done
echo "The update is not finished. See why a pod is not ready: kubectl describe pods --selector app=$statefulset" >&2
exit 1
