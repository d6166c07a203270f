# An image of the database. In the project's directory:
#
#     docker build -f examples/Dockerfile -t rayft:0.14.0 .
#     docker run -p 7687-7689:7687-7689 -e NEO4J_AUTH=ada/secret -v rayft:/data --shm-size=256m rayft:0.14.0
#
# Without further arguments one container runs three servers: for trying it out, not for high availability.
# examples/kubernetes.yaml runs one server in each of three pods.

FROM python:3.14-slim

COPY examples/docker-entrypoint.sh /
COPY . /source
RUN pip install --no-cache-dir "/source[s3]" && rm -r /source \
    && useradd --uid 10001 --no-create-home --home-dir /nonexistent rayft \
    && mkdir --mode=700 /data && chown rayft /data

USER 10001
WORKDIR /data
VOLUME /data
EXPOSE 7687-7689
STOPSIGNAL SIGTERM

ENV RAYFT_DURABILITY_DIRECTORY=/data
ENTRYPOINT ["sh", "/docker-entrypoint.sh"]
