# 3 hosts of your own, one server of the database on each:
#
#     ray up cluster.yaml       start it, or add what is missing; what runs is left alone
#     ray down cluster.yaml     stop it; the data stays
#     rayft check         is everything as this file says?
#
# This machine needs Ray ("pip install ray"), rsync, and ssh to the first host; that one needs ssh
# to the others. Made by "rayft config coordination.json": when the servers change there, make
# it anew, or correct the addresses here.

cluster_name: rayft

provider:
  type: local
  head_ip: 10.0.0.1
  worker_ips: [10.0.0.2, 10.0.0.3]

auth:
  ssh_user: ubuntu
  # ssh_private_key: ~/.ssh/id_ed25519

# This directory, on every host.
file_mounts:
  ~/rayft/upload: .

rsync_exclude: [".git", ".venv", "__pycache__", "/rayft_data", "/tests", "/benchmarks"]

# Ray deletes no old files. So its copy moves on to ~/rayft/files, and replaces the source there.
initialization_commands:
  - >-
    test ! -d ~/rayft/upload || { rsync -a ~/rayft/upload/ ~/rayft/files/
    --delete '--filter=R_/actors/***' '--filter=R_/bolt/***' '--filter=R_/graph/***' '--filter=R_/rayft/***' '--filter=P_*'
    && rm -rf ~/rayft/upload; }

# A host without Python 3.14 fetches it. Leave this out if rayft is installed already, and
# "ray" and "rayft" are found in a login shell.
setup_commands:
  - >-
    test -x ~/rayft/venv/bin/pip ||
    python3 ~/rayft/files/rayft/cli/deployment/host_environment.py ~/rayft/venv
  - ~/rayft/venv/bin/pip install --quiet --upgrade ~/rayft/files
  - >-
    grep -qs rayft/venv ~/.bashrc ||
    echo 'export PATH="$HOME/rayft/venv/bin:$PATH"' >> ~/.bashrc

# On every host the same: the server that coordination.json has for its address, in the
# background, and again whenever that host boots (--at-boot: a line in the crontab of ssh_user).
worker_start_ray_commands:
  - >-
    rayft start --at-boot
    --coordination_config_file=~/rayft/files/coordination.json
    --raft_config_file=~/rayft/files/raft.json
    --durability_directory=~/rayft/data
    --bolt_address=0.0.0.0
    --auth_enabled --auth_administrator_file=~/rayft/files/administrator

head_start_ray_commands:
  - echo 'rayft starts Ray by itself; no "ray start --autoscaling-config" is needed'
  # The first administrator, as name:password; drawn here unless you have put such a file into this
  # directory. Once the cluster has users it does not matter any more.
  - >-
    test -s ~/rayft/files/administrator || (umask 077 &&
    echo "neo4j:$(head -c 15 /dev/urandom | base64 | tr /+ xy)" > ~/rayft/files/administrator)
  - >-
    rayft start --at-boot
    --coordination_config_file=~/rayft/files/coordination.json
    --raft_config_file=~/rayft/files/raft.json
    --durability_directory=~/rayft/data
    --bolt_address=0.0.0.0
    --auth_enabled --auth_administrator_file=~/rayft/files/administrator
  - rayft start-workers
  - echo 'log on as the file ~/rayft/files/administrator on this host says'
