# Three machines in three availability zones at Amazon, one server of the database on each:
#
#     pip install boto3 && ray up examples/aws.yaml      in the repository's top directory
#
# Needs credentials that boto3 finds (~/.aws), a subnet in each of three zones of one VPC, and a
# coordination.json with the three addresses below, which must be free in those subnets:
#
#     [[1, "10.0.1.11", 7001], [2, "10.0.2.11", 7001], [3, "10.0.3.11", 7001]]
#
# The first machine starts the other two. Give it a role that can do only that, once; without one, Ray would give it
# full rights over EC2 and S3:
#
#     aws iam create-role --role-name rayft-head --assume-role-policy-document '{"Version": "2012-10-17", "Statement":
#         [{"Effect": "Allow", "Principal": {"Service": "ec2.amazonaws.com"}, "Action": "sts:AssumeRole"}]}'
#     aws iam put-role-policy --role-name rayft-head --policy-name workers --policy-document file://examples/aws-policy.json
#     aws iam create-instance-profile --instance-profile-name rayft-head
#     aws iam add-role-to-instance-profile --instance-profile-name rayft-head --role-name rayft-head
#
# ray down stops the machines and keeps them, with their disks; ray up starts the same ones again. To give
# them up for good, terminate them at Amazon. Keep the node_config of a running cluster, with its ImageId: after
# a change, ray up replaces the first machine by an empty one.

cluster_name: rayft  # also in aws-policy.json
max_workers: 2

provider:
  type: aws
  region: eu-central-1
  cache_stopped_nodes: true
  security_group:
    GroupName: rayft
    # Beside ssh from everywhere and everything within the group, which Ray adds: clients.
    IpPermissions:
      - {FromPort: 7687, ToPort: 7687, IpProtocol: tcp, IpRanges: [{CidrIp: 10.0.0.0/16}]}

auth:
  ssh_user: ubuntu

# A type for each server, since each has a subnet and an address of its own. The flag --zone below
# names the zones of these subnets.
head_node_type: server_1
available_node_types:
  server_1:
    min_workers: 0
    max_workers: 0
    resources: {}
    node_config:
      <<: &machine
        InstanceType: m7i.large
        ImageId: ami-0000000000000000  # Ubuntu in your region
        BlockDeviceMappings:
          - {DeviceName: /dev/sda1, Ebs: {VolumeSize: 100, VolumeType: gp3}}
      SubnetIds: [subnet-0000000000000000a]  # in eu-central-1a
      PrivateIpAddress: 10.0.1.11
      IamInstanceProfile: {Name: rayft-head}
  server_2:
    min_workers: 1
    max_workers: 1
    resources: {}
    node_config:
      <<: *machine
      SubnetIds: [subnet-0000000000000000b]  # in eu-central-1b
      PrivateIpAddress: 10.0.2.11
  server_3:
    min_workers: 1
    max_workers: 1
    resources: {}
    node_config:
      <<: *machine
      SubnetIds: [subnet-0000000000000000c]  # in eu-central-1c
      PrivateIpAddress: 10.0.3.11

# From here on as in cluster.yaml, except for --zone.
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
  - ~/rayft/venv/bin/pip install --quiet --upgrade ~/rayft/files boto3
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
    --zone=1=eu-central-1a,2=eu-central-1b,3=eu-central-1c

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
    --zone=1=eu-central-1a,2=eu-central-1b,3=eu-central-1c
  - rayft start-workers
  - echo 'log on as the file ~/rayft/files/administrator on this host says'
